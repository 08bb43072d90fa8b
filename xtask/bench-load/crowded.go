package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"time"
)

const (
	slowClientsPerKind = 250
	// backlogRecords is enough for the unread responses to fill their sockets' buffers.
	backlogRecords = 1000
	unreadFetches  = 20
	bufferFillTime = 2 * time.Second
)

// crowded measures the latency of single produce requests, first alone and then beside slow clients.
func crowded(ctx context.Context, l *load) (*report, error) {
	// Cancelling closes the connections of the slow clients.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	backlog := *l
	backlog.records = backlogRecords
	if _, err := produce(ctx, &backlog); err != nil {
		return nil, err
	}
	alone, err := produceSync(ctx, l)
	if err != nil {
		return nil, err
	}

	fetch := l.fetchRequest([]int32{0}, func(int32) int64 { return 0 })
	fetch.SetVersion(fetchVersionMax)
	fetches := bytes.Repeat(formatter.AppendRequest(nil, fetch, 0), unreadFetches)
	incomplete := binary.BigEndian.AppendUint32(nil, 100_000)
	for _, sent := range [][]byte{nil, incomplete, fetches} {
		if _, err := l.slowClients(ctx, sent); err != nil {
			return nil, err
		}
	}
	trickling, err := l.slowClients(ctx, incomplete)
	if err != nil {
		return nil, err
	}
	go drip(ctx, trickling)
	time.Sleep(bufferFillTime)

	result, err := produceSync(ctx, l)
	if err != nil {
		return nil, err
	}
	result.QuietMicro = alone.LatencyMicro
	return result, nil
}

// slowClients opens connections that send these bytes and never read.
func (l *load) slowClients(ctx context.Context, sent []byte) ([]*connection, error) {
	var clients []*connection
	for range slowClientsPerKind {
		client, err := l.dial(ctx, l.brokers)
		if err != nil {
			return nil, err
		}
		if _, err := client.Write(sent); err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	return clients, nil
}

// drip sends one byte per second on each connection.
func drip(ctx context.Context, clients []*connection) {
	for turn := 0; ctx.Err() == nil; turn++ {
		// A broker may close the connection of a slow client.
		_, _ = clients[turn%len(clients)].Write([]byte{0})
		time.Sleep(time.Second / time.Duration(len(clients)))
	}
}
