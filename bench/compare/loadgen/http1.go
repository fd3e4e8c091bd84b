package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// driver produces the headers of an official driver: the captured ones in their order, with the
// current length and the newest transaction timestamp that the connection has seen.
type driver struct {
	address   string
	headers   [][2]string
	lastTxnTs atomic.Int64
}

func (d *driver) eachHeader(length int, add func(name, value string)) {
	for _, header := range d.headers {
		switch name := header[0]; {
		case strings.EqualFold(name, "content-length"):
			add(name, strconv.Itoa(length))
		case strings.EqualFold(name, "host") || name == ":authority":
			add(name, d.address)
		case strings.EqualFold(name, "x-last-txn-ts"):
			if ts := d.lastTxnTs.Load(); ts > 0 {
				add(name, strconv.FormatInt(ts, 10))
			}
		default:
			add(name, header[1])
		}
	}
}

func (d *driver) accept(status string, body []byte) ([]byte, error) {
	ts, err := strconv.ParseInt(string(numberAfter(body, `"txn_ts"`)), 10, 64)
	if status != "200" || err != nil {
		return nil, fmt.Errorf("status %s: %s", status, body)
	}
	if ts > d.lastTxnTs.Load() {
		d.lastTxnTs.Store(ts)
	}
	return body, nil
}

type http1 struct {
	driver
	socket net.Conn
	reader *bufio.Reader
	buffer bytes.Buffer
}

func openHTTP1(address string, headers [][2]string) (connection, error) {
	socket, err := net.DialTimeout("tcp", address, requestTimeout)
	if err != nil {
		return nil, err
	}
	c := &http1{socket: socket, reader: bufio.NewReader(socket)}
	c.address, c.headers = address, headers
	return c, nil
}

func (c *http1) exchange(op *operation, values *variables) ([]byte, error) {
	body := op.Arguments[0].render(values)
	c.buffer.Reset()
	c.buffer.WriteString("POST /query/1 HTTP/1.1\r\n")
	c.eachHeader(len(body), func(name, value string) {
		for _, text := range [...]string{name, ": ", value, "\r\n"} {
			c.buffer.WriteString(text)
		}
	})
	c.buffer.WriteString("\r\n")
	c.buffer.Write(body)
	_ = c.socket.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := c.socket.Write(c.buffer.Bytes()); err != nil {
		return nil, err
	}
	status, length := "", 0
	for {
		line, err := c.reader.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		if status == "" {
			status = string(numberAfter(line, " "))
		} else if len(line) <= len("\r\n") {
			break
		} else if name, value, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("content-length")) {
			length, _ = strconv.Atoi(string(bytes.TrimSpace(value)))
		}
	}
	response := make([]byte, length)
	if _, err := io.ReadFull(c.reader, response); err != nil {
		return nil, err
	}
	return c.accept(status, response)
}
