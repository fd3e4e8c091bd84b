// Command loadgen is the load generator of bench/versus_etcd.py. It drives either etcd or this
// database with the same clients, keys, value sizes and timing.
//
// Each client has its own connection and one request in flight. The workload "write" durably stores
// 256 bytes under a random key. The workload "read" is a linearizable read of one of the keys that
// "prepare" stored. The result is printed as one line of JSON.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"net"
	"os"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	valueBytes     = 256
	preparedKeys   = 1000
	requestTimeout = 20 * time.Second
)

// connection is a client connection to the system under test.
type connection interface {
	write(key int64) error
	read(key int64) error
	close()
}

type result struct {
	System    string  `json:"system"`
	Work      string  `json:"work"`
	Clients   int     `json:"clients"`
	PerSecond float64 `json:"per_second"`
	P50ms     float64 `json:"p50_ms"`
	P99ms     float64 `json:"p99_ms"`
	Failed    int64   `json:"failed"`
}

func main() {
	system := flag.String("system", "faunadb", "faunadb | etcd")
	endpoints := flag.String("endpoints", "", "host:port,host:port,…")
	work := flag.String("work", "write", "prepare | write | read")
	clients := flag.Int("clients", 1, "connections, each with one request in flight")
	seconds := flag.Float64("seconds", 5, "duration of the measurement")
	warm := flag.Float64("warm", 1, "warm-up seconds before the measurement")
	rate := flag.Float64("rate", 0, "total requests per second; 0 is unlimited")
	flag.Parse()
	addresses := strings.Split(*endpoints, ",")
	connections := make([]connection, *clients)
	for n := range connections {
		conn, err := open(*system, addresses[n%len(addresses)])
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s at %s: %v\n", *system, addresses[n%len(addresses)], err)
			os.Exit(1)
		}
		connections[n] = conn
	}
	if *work == "prepare" {
		prepare(connections[0])
		return
	}
	out := run(connections, *work, *warm, *seconds, *rate)
	out.System, out.Work, out.Clients = *system, *work, *clients
	_ = json.NewEncoder(os.Stdout).Encode(out)
}

func open(system, address string) (connection, error) {
	if system == "etcd" {
		return openEtcd(address)
	}
	return openFauna(address)
}

func prepare(c connection) {
	for key := int64(0); key < preparedKeys; key++ {
		if err := c.write(key); err != nil {
			fmt.Fprintf(os.Stderr, "key %d: %v\n", key, err)
			os.Exit(1)
		}
	}
}

func run(connections []connection, work string, warm, seconds, rate float64) result {
	var failed atomic.Int64
	var group sync.WaitGroup
	start := time.Now()
	from := start.Add(time.Duration(warm * float64(time.Second)))
	until := from.Add(time.Duration(seconds * float64(time.Second)))
	latencies := make([][]time.Duration, len(connections))
	for n, c := range connections {
		group.Add(1)
		go func() {
			defer group.Done()
			defer c.close()
			random := rand.New(rand.NewSource(int64(n) + start.UnixNano()))
			interval := time.Duration(0)
			if rate > 0 {
				interval = time.Duration(float64(len(connections)) / rate * float64(time.Second))
			}
			next := start.Add(time.Duration(random.Float64() * float64(interval)))
			for {
				if rate > 0 { // measure from the scheduled time, to avoid coordinated omission
					time.Sleep(time.Until(next))
				} else {
					next = time.Now()
				}
				if next.After(until) {
					return
				}
				err := sendRequest(c, work, random)
				ended := time.Now()
				if ended.After(from) && ended.Before(until) {
					if err != nil {
						failed.Add(1)
					} else {
						latencies[n] = append(latencies[n], ended.Sub(next))
					}
				}
				next = next.Add(interval)
			}
		}()
	}
	group.Wait()
	return summary(latencies, failed.Load(), seconds)
}

func sendRequest(c connection, work string, random *rand.Rand) error {
	if work == "write" {
		return c.write(preparedKeys + random.Int63n(1_000_000_000))
	}
	return c.read(random.Int63n(preparedKeys))
}

func summary(latencies [][]time.Duration, failed int64, seconds float64) result {
	var all []time.Duration
	for _, perClient := range latencies {
		all = append(all, perClient...)
	}
	sort.Slice(all, func(a, b int) bool { return all[a] < all[b] })
	out := result{Failed: failed, PerSecond: float64(len(all)) / seconds}
	if len(all) > 0 {
		out.P50ms = float64(all[len(all)/2].Microseconds()) / 1000
		out.P99ms = float64(all[len(all)*99/100].Microseconds()) / 1000
	}
	return out
}

var value = strings.Repeat("v", valueBytes)

type etcd struct{ client *clientv3.Client }

func openEtcd(address string) (connection, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{"http://" + address},
		DialTimeout: requestTimeout,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		return nil, err
	}
	return etcd{client}, nil
}

func (e etcd) write(key int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	_, err := e.client.Put(ctx, fmt.Sprintf("key-%d", key), value)
	return err
}

func (e etcd) read(key int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	response, err := e.client.Get(ctx, fmt.Sprintf("key-%d", key))
	if err == nil && len(response.Kvs) != 1 {
		return fmt.Errorf("key %d not found", key)
	}
	return err
}

func (e etcd) close() { _ = e.client.Close() }

// fauna is a minimal HTTP/1.1 client on one persistent connection.
type fauna struct {
	socket  net.Conn
	reader  *bufio.Reader
	body    bytes.Buffer
	head    bytes.Buffer
	address string
}

func openFauna(address string) (connection, error) {
	socket, err := net.DialTimeout("tcp", address, requestTimeout)
	if err != nil {
		return nil, err
	}
	return &fauna{socket: socket, reader: bufio.NewReader(socket), address: address}, nil
}

func (f *fauna) write(key int64) error {
	f.body.Reset()
	if key < preparedKeys {
		fmt.Fprintf(&f.body, `{"query":{"fql":["Bench.create({id: ",{"value":{"@int":"%d"}},", key: ",{"value":{"@int":"%d"}},", text: ",{"value":"%s"},"}).id"]}}`, key+1, key, value)
	} else {
		fmt.Fprintf(&f.body, `{"query":{"fql":["Bench.create({key: ",{"value":{"@int":"%d"}},", text: ",{"value":"%s"},"}).id"]}}`, key, value)
	}
	return f.exchange()
}

func (f *fauna) read(key int64) error {
	f.body.Reset()
	fmt.Fprintf(&f.body, `{"query":{"fql":["Bench.byId(",{"value":"%d"},")!.text"]}}`, key+1)
	return f.exchange()
}

func (f *fauna) exchange() error {
	f.head.Reset()
	fmt.Fprintf(&f.head, "POST /query/1 HTTP/1.1\r\nhost: %s\r\nauthorization: Bearer test-root-secret-4kP9zQ7m\r\nx-format: tagged\r\ncontent-length: %d\r\n\r\n", f.address, f.body.Len())
	f.head.Write(f.body.Bytes())
	_ = f.socket.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := f.socket.Write(f.head.Bytes()); err != nil {
		return err
	}
	status, length := "", 0
	for {
		line, err := f.reader.ReadString('\n')
		if err != nil {
			return err
		}
		line = strings.TrimRight(line, "\r\n")
		if status == "" {
			status = line
		} else if line == "" {
			break
		} else if name, text, found := strings.Cut(line, ":"); found && strings.EqualFold(name, "content-length") {
			if _, err := fmt.Sscan(text, &length); err != nil {
				return err
			}
		}
	}
	body := make([]byte, length)
	if _, err := io.ReadFull(f.reader, body); err != nil {
		return err
	}
	if !strings.HasPrefix(status, "HTTP/1.1 200") {
		return fmt.Errorf("%s %s", status, body)
	}
	return nil
}

func (f *fauna) close() { _ = f.socket.Close() }
