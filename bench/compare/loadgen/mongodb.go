package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// mongodb sends commands as OP_MSG messages. The only argument of an operation is its command in
// Extended JSON, and the reply is returned in the same notation.
type mongodb struct {
	socket  net.Conn
	replies *bufio.Reader
}

func openMongoDB(address string) (*mongodb, error) {
	socket, err := net.DialTimeout("tcp", address, requestTimeout)
	return &mongodb{socket, bufio.NewReader(socket)}, err
}

func (c *mongodb) exchange(op *operation, values *variables) ([]byte, error) {
	return c.command(op.Arguments[0].render(values))
}

func (c *mongodb) command(text []byte) ([]byte, error) {
	// The header is the length, two request IDs, the opcode, the flags and the kind of the section.
	const headerBytes, opcodeOffset, opMsg = 21, 12, 2013
	var command bson.Raw
	if err := bson.UnmarshalExtJSON(text, false, &command); err != nil {
		return nil, err
	}
	message := append(make([]byte, headerBytes, headerBytes+len(command)), command...)
	binary.LittleEndian.PutUint32(message, uint32(len(message)))
	binary.LittleEndian.PutUint32(message[opcodeOffset:], opMsg)
	_ = c.socket.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := c.socket.Write(message); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(c.replies, message[:headerBytes]); err != nil {
		return nil, err
	}
	reply := make(bson.Raw, binary.LittleEndian.Uint32(message)-headerBytes)
	if _, err := io.ReadFull(c.replies, reply); err != nil {
		return nil, err
	}
	ok, _ := reply.Lookup("ok").AsInt64OK()
	if ok != 1 || !reply.Lookup("writeErrors").IsZero() || !reply.Lookup("writeConcernError").IsZero() {
		return nil, fmt.Errorf("the command failed: %s", reply)
	}
	return bson.MarshalExtJSON(reply, false, false)
}

// runCommands sends each line of the input to MongoDB and prints the reply. It stands in for the
// MongoDB shell, which the server's package does not include.
func runCommands(address string, input *bufio.Reader) {
	server, err := openMongoDB(address)
	exitOn(err)
	for {
		line, err := input.ReadBytes('\n')
		if err == io.EOF {
			return
		}
		exitOn(err)
		reply, err := server.command(line)
		exitOn(err)
		_, err = os.Stdout.Write(append(reply, '\n'))
		exitOn(err)
	}
}
