package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// etcd calls the KV service. The arguments of an operation are fields 1 and 2 of the request: the
// key and value of Put, or the key and range end of Range. Range is linearizable by default.
type etcd struct {
	address string
	session *session
}

func openEtcd(address string) (connection, error) {
	s, err := openSession(address)
	return &etcd{address, s}, err
}

func (c *etcd) exchange(op *operation, values *variables) ([]byte, error) {
	const prefixBytes, lengthDelimited = 5, 2
	message := make([]byte, prefixBytes, 512)
	for n, argument := range op.Arguments {
		field := argument.render(values)
		message = append(message, byte((n+1)<<3|lengthDelimited))
		message = append(binary.AppendUvarint(message, uint64(len(field))), field...)
	}
	binary.BigEndian.PutUint32(message[1:], uint32(len(message)-prefixBytes))
	call, err := c.session.roundTrip(func(add func(name, value string)) {
		add(":method", "POST")
		add(":scheme", "http")
		add(":path", op.Statement)
		add(":authority", c.address)
		add("content-type", "application/grpc")
		add("te", "trailers")
	}, message)
	if err != nil {
		return nil, err
	}
	if call.grpcStatus != "0" || len(call.body) <= prefixBytes {
		return nil, fmt.Errorf("status %s, gRPC status %s", call.status, call.grpcStatus)
	}
	return call.body, nil
}

// postgres runs prepared statements. Clients that share it take turns, as with a connection pool.
type postgres struct {
	lock   sync.Mutex
	server *pgconn.PgConn
	names  map[*operation]string
}

func openPostgres(url string, operations []*operation) (connection, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	server, err := pgconn.Connect(ctx, url)
	c := &postgres{server: server, names: map[*operation]string{}}
	for n := 0; err == nil && n < len(operations); n++ {
		c.names[operations[n]] = strconv.Itoa(n)
		_, err = server.Prepare(ctx, strconv.Itoa(n), operations[n].Statement, nil)
	}
	return c, err
}

func (c *postgres) exchange(op *operation, values *variables) ([]byte, error) {
	parameters := make([][]byte, len(op.Arguments))
	for n, argument := range op.Arguments {
		parameters[n] = argument.render(values)
	}
	c.lock.Lock()
	defer c.lock.Unlock()
	_ = c.server.Conn().SetDeadline(time.Now().Add(requestTimeout))
	rows := c.server.ExecPrepared(context.Background(), c.names[op], parameters, nil, nil)
	var body []byte
	for rows.NextRow() {
		for _, column := range rows.Values() {
			body = append(append(body, column...), ' ')
		}
	}
	_, err := rows.Close()
	return body, err
}
