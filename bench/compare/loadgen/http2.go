package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	receiveWindow = 1 << 30
	initialWindow = 65535
)

// session is an HTTP/2 connection for requests that fit in one frame. Unlike net/http, it sends
// headers in a fixed order, as the drivers do.
type session struct {
	lock    sync.Mutex
	changed *sync.Cond // the send window has grown, or the connection has failed
	writer  *bufio.Writer
	framer  *http2.Framer
	encoder *hpack.Encoder
	block   bytes.Buffer
	streams map[uint32]*stream
	nextID  uint32
	window  int
	failure error
	pending chan struct{} // signals frames to flush
}

type stream struct {
	status, grpcStatus string
	body               []byte
	done               chan error
}

func openSession(address string) (*session, error) {
	socket, err := net.DialTimeout("tcp", address, requestTimeout)
	if err != nil {
		return nil, err
	}
	s := &session{
		writer:  bufio.NewWriterSize(socket, 1<<16),
		streams: map[uint32]*stream{},
		nextID:  1,
		window:  initialWindow,
		pending: make(chan struct{}, 1),
	}
	s.changed, s.encoder = sync.NewCond(&s.lock), hpack.NewEncoder(&s.block)
	s.framer = http2.NewFramer(s.writer, bufio.NewReaderSize(socket, 1<<16))
	s.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	// The writer keeps its first error and returns it from Flush.
	_, _ = s.writer.WriteString(http2.ClientPreface)
	_ = s.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow})
	_ = s.framer.WriteWindowUpdate(0, receiveWindow)
	go s.receive()
	go s.flush()
	return s, nil
}

func (s *session) roundTrip(headers func(add func(name, value string)), body []byte) (*stream, error) {
	call := &stream{done: make(chan error, 1)}
	s.lock.Lock()
	for s.failure == nil && s.window < len(body) {
		s.changed.Wait()
	}
	if s.failure != nil {
		defer s.lock.Unlock()
		return nil, s.failure
	}
	id := s.nextID
	s.nextID, s.window, s.streams[id] = id+2, s.window-len(body), call
	s.block.Reset()
	headers(func(name, value string) {
		// Node.js keeps these out of the compression table. gRPC clients do not.
		literal := name == "authorization" || name == "content-length" || value == "/query/1"
		_ = s.encoder.WriteField(hpack.HeaderField{Name: name, Value: value, Sensitive: literal})
	})
	_ = s.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: s.block.Bytes(), EndHeaders: true})
	_ = s.framer.WriteData(id, true, body)
	s.requestFlush()
	s.lock.Unlock()
	select {
	case err := <-call.done:
		return call, err
	case <-time.After(requestTimeout):
		return nil, errors.New("the request timed out")
	}
}

func (s *session) requestFlush() {
	select {
	case s.pending <- struct{}{}:
	default:
	}
}

func (s *session) flush() {
	for range s.pending {
		runtime.Gosched() // let the other clients that are ready add their requests
		s.lock.Lock()
		if err := s.writer.Flush(); err != nil {
			s.fail(err)
		}
		s.lock.Unlock()
	}
}

func (s *session) receive() {
	unacknowledged := uint32(0)
	for {
		frame, err := s.framer.ReadFrame()
		s.lock.Lock()
		if err != nil {
			s.fail(err)
			s.lock.Unlock()
			return
		}
		if data, ok := frame.(*http2.DataFrame); ok {
			if unacknowledged += data.Length; unacknowledged > receiveWindow/2 {
				_ = s.framer.WriteWindowUpdate(0, unacknowledged)
				unacknowledged = 0
			}
		}
		s.handle(frame)
		if s.writer.Buffered() > 0 {
			s.requestFlush()
		}
		s.lock.Unlock()
	}
}

func (s *session) handle(frame http2.Frame) {
	id := frame.Header().StreamID
	call := s.streams[id]
	if call == nil {
		call = &stream{done: make(chan error, 1)}
	}
	ended, err := false, error(nil)
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		for _, field := range f.Fields {
			if field.Name == ":status" {
				call.status = field.Value
			} else if field.Name == "grpc-status" {
				call.grpcStatus = field.Value
			}
		}
		ended = f.StreamEnded()
	case *http2.DataFrame:
		call.body, ended = append(call.body, f.Data()...), f.StreamEnded()
	case *http2.RSTStreamFrame:
		ended, err = true, fmt.Errorf("the server reset the stream: %v", f.ErrCode)
	case *http2.SettingsFrame:
		if !f.IsAck() {
			_ = s.framer.WriteSettingsAck()
		}
	case *http2.PingFrame:
		_ = s.framer.WritePing(true, f.Data)
	case *http2.WindowUpdateFrame:
		if id == 0 {
			s.window += int(f.Increment)
			s.changed.Broadcast()
		}
	case *http2.GoAwayFrame:
		s.fail(fmt.Errorf("the server closed the connection: %v %s", f.ErrCode, f.DebugData()))
	}
	if ended {
		delete(s.streams, id)
		call.done <- err
	}
}

func (s *session) fail(err error) {
	if s.failure == nil {
		s.failure = err
	}
	for _, call := range s.streams {
		call.done <- err
	}
	clear(s.streams)
	s.changed.Broadcast()
}

type faunaHTTP2 struct {
	driver
	session *session
}

func openHTTP2(address string, headers [][2]string) (connection, error) {
	s, err := openSession(address)
	return &faunaHTTP2{driver{address: address, headers: headers}, s}, err
}

func (c *faunaHTTP2) exchange(op *operation, values *variables) ([]byte, error) {
	body := op.Arguments[0].render(values)
	call, err := c.session.roundTrip(func(add func(name, value string)) { c.eachHeader(len(body), add) }, body)
	if err != nil {
		return nil, err
	}
	return c.accept(call.status, call.body)
}
