package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const clientID = "bench-load"

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))

// connection is a socket to one broker. It reuses its buffers, which a client library cannot do.
type connection struct {
	net.Conn
	in       *bufio.Reader
	response []byte
}

// dial connects to a broker, or to the SASL_SSL listener if there is one.
func (l *load) dial(ctx context.Context, address string) (*connection, error) {
	if l.secure != "" {
		address = l.secure
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	if l.secure == "" {
		return &connection{Conn: socket, in: bufio.NewReader(socket)}, nil
	}
	certificate, err := os.ReadFile(l.certificate)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	encrypted := tls.Client(socket, &tls.Config{RootCAs: roots, ServerName: host})
	c := &connection{Conn: encrypted, in: bufio.NewReader(encrypted)}
	return c, c.authenticate(l.user, l.password)
}

func (c *connection) authenticate(user, password string) error {
	var handshake kmsg.SASLHandshakeResponse
	if err := c.call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &handshake); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(handshake.ErrorCode); err != nil {
		return err
	}
	var outcome kmsg.SASLAuthenticateResponse
	token := fmt.Appendf(nil, "\x00%s\x00%s", user, password)
	if err := c.call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: token}, &outcome); err != nil {
		return err
	}
	return kerr.ErrorForCode(outcome.ErrorCode)
}

// call sends a request and reads its response.
func (c *connection) call(request kmsg.Request, response kmsg.Response) error {
	if _, err := c.Write(formatter.AppendRequest(nil, request, 0)); err != nil {
		return err
	}
	response.SetVersion(request.GetVersion())
	return c.receive(response)
}

// receive reads the next response. Its record batches are valid until the next call.
func (c *connection) receive(response kmsg.Response) error {
	var prefix [4]byte
	if _, err := io.ReadFull(c.in, prefix[:]); err != nil {
		return err
	}
	length := int(binary.BigEndian.Uint32(prefix[:]))
	header := 4 // correlation id
	if response.IsFlexible() {
		header++ // no tagged fields
	}
	if length < header {
		return fmt.Errorf("a response of %d bytes", length)
	}
	c.response = slices.Grow(c.response[:0], length)[:length]
	if _, err := io.ReadFull(c.in, c.response); err != nil {
		return err
	}
	return response.ReadFrom(c.response[header:])
}
