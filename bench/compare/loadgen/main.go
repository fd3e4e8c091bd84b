// Command loadgen is the load generator of bench/compare. It drives this database, etcd, MongoDB
// and PostgreSQL with the same keys, timing and validation. It has a minimal client for each
// protocol, because it shares the processors with the servers.
//
// It reads a job as one line of JSON, connects, warms up and prints "ready". After the next line
// of input it measures and prints the result as JSON. It disconnects at the end of input. No request
// is in flight during either pause, so the caller can attribute the servers' CPU time exactly.
//
// With the address of a MongoDB server as its argument, it runs the commands in its input instead.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const requestTimeout = 20 * time.Second

type job struct {
	Protocol             string // http1, http2, grpc, mongodb or postgres
	Endpoints            []string
	Clients              int // each has at most one request in flight
	ClientsPerConnection int
	WarmUpSeconds        float64
	Seconds              float64
	Rate                 float64 // requests per second in total; 0 is a closed loop
	Headers              [][2]string
	Keys                 keySpace
	Operations           []*operation
}

// connection may be shared by several clients, unless the protocol is HTTP/1.1.
type connection interface {
	// exchange sends one request and returns the body of a successful response.
	exchange(op *operation, values *variables) ([]byte, error)
}

type result struct {
	Operations int     `json:"operations"` // only those with a valid response
	Errors     int     `json:"errors"`
	FirstError string  `json:"first_error,omitempty"`
	Seconds    float64 `json:"seconds"`
	P50ms      float64 `json:"p50_ms"`
	P99ms      float64 `json:"p99_ms"`
}

func main() {
	debug.SetGCPercent(800)
	input := bufio.NewReader(os.Stdin)
	if len(os.Args) == 2 {
		runCommands(os.Args[1], input)
		return
	}
	line, err := input.ReadBytes('\n')
	exitOn(err)
	var j job
	exitOn(json.Unmarshal(line, &j))
	j.Keys.prepare()
	clients, err := connect(&j)
	exitOn(err)
	warmUp := run(&j, clients, j.WarmUpSeconds)
	fmt.Println("ready")
	_, err = input.ReadBytes('\n')
	exitOn(err)
	out := run(&j, clients, j.Seconds)
	out.Errors += warmUp.Errors
	if warmUp.FirstError != "" {
		out.FirstError = warmUp.FirstError
	}
	exitOn(json.NewEncoder(os.Stdout).Encode(out))
	_, _ = io.Copy(io.Discard, input)
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "loadgen:", err)
		os.Exit(1)
	}
}

// connect returns the connection of each client. Clients are spread evenly over the endpoints.
func connect(j *job) ([]connection, error) {
	clients := make([]connection, j.Clients)
	endpoints := len(j.Endpoints)
	for n := range clients {
		if n/endpoints%j.ClientsPerConnection != 0 {
			clients[n] = clients[n-endpoints]
			continue
		}
		var err error
		switch address := j.Endpoints[n%endpoints]; j.Protocol {
		case "http1":
			clients[n], err = openHTTP1(address, j.Headers)
		case "http2":
			clients[n], err = openHTTP2(address, j.Headers)
		case "grpc":
			clients[n], err = openEtcd(address)
		case "mongodb":
			clients[n], err = openMongoDB(address)
		case "postgres":
			clients[n], err = openPostgres(address, j.Operations)
		default:
			err = fmt.Errorf("unknown protocol %q", j.Protocol)
		}
		if err != nil {
			return nil, err
		}
	}
	return clients, nil
}

// run starts requests for the given time and waits for all of them. At a fixed rate, latency
// counts from the scheduled time of a request, so a stall also delays the requests behind it.
func run(j *job, clients []connection, seconds float64) result {
	var (
		group     sync.WaitGroup
		lock      sync.Mutex
		scheduled atomic.Int64
		latencies []time.Duration
		out       result
	)
	start := time.Now()
	until := start.Add(time.Duration(seconds * float64(time.Second)))
	for _, client := range clients {
		group.Go(func() {
			random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
			for first := true; ; first = false {
				due := time.Now()
				if j.Rate > 0 {
					offset := float64(scheduled.Add(1)-1) / j.Rate
					due = start.Add(time.Duration(offset * float64(time.Second)))
				}
				if due.After(until) && (j.Rate > 0 || !first) {
					return
				}
				time.Sleep(time.Until(due))
				err := request(j, client, random)
				latency := time.Since(due)
				lock.Lock()
				if err == nil {
					latencies = append(latencies, latency)
				} else if out.Errors++; out.Errors == 1 {
					out.FirstError = fmt.Sprintf("%.300s", err)
				}
				lock.Unlock()
			}
		})
	}
	group.Wait()
	out.Seconds, out.Operations = time.Since(start).Seconds(), len(latencies)
	if slices.Sort(latencies); len(latencies) > 0 {
		out.P50ms = float64(latencies[len(latencies)/2].Microseconds()) / 1000
		out.P99ms = float64(latencies[len(latencies)*99/100].Microseconds()) / 1000
	}
	return out
}

func request(j *job, client connection, random *rand.Rand) error {
	op := choose(j.Operations, random)
	values := j.Keys.draw(op, random)
	body, err := client.exchange(op, &values)
	if err != nil {
		return err
	}
	return op.validate(body, &values)
}
