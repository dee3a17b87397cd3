package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// dialerFunction is the name under which this program is deployed, to run measureDials.
	dialerFunction = "bench-dialer"
	dials          = 300
	transferBytes  = 256 << 20
	transferBlock  = 128 << 10
)

// dialResult is one round of measureDials.
type dialResult struct{ ConnectMS, MiBPerSecond float64 }

// outbound compares a function's connections to a server on loopback with direct ones.
func (b *bench) outbound(ctx context.Context) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	var server sync.WaitGroup
	defer server.Wait()
	defer l.Close()
	server.Go(func() { serveDials(l) })
	address := l.Addr().String()
	if err := b.cluster.approveLoopback(ctx); err != nil {
		return err
	}
	if err := b.cluster.deployAll(ctx, []string{dialerFunction}, "/proc/self/exe", wire.FunctionSpec{Network: []string{address}}); err != nil {
		return err
	}
	var connect, rate [2][]float64 // direct, then from the function
	for range b.plan.rounds {
		var results [2]dialResult
		if results[0], err = measureDials(ctx, address); err != nil {
			return err
		}
		reply, err := b.cluster.client.Invoke(ctx, &client.Call{Function: dialerFunction, Body: fmt.Appendf(nil, "%q", address)})
		if err != nil {
			return err
		}
		if err := json.Unmarshal(reply.Body, &results[1]); err != nil {
			return err
		}
		for i, r := range results {
			connect[i] = append(connect[i], r.ConnectMS)
			rate[i] = append(rate[i], r.MiBPerSecond)
		}
	}
	starts, err := b.networkStarts(ctx)
	if err != nil {
		return err
	}
	added := func(name string, ms [2][]float64, baseline string) row {
		return row{
			Name: name, Callers: 1, Unit: "ms", Value: median(ms[1]) - median(ms[0]), p50: median(ms[1]),
			note: fmt.Sprintf("over %s ms %s", number(median(ms[0])), baseline),
		}
	}
	b.report.add(
		added("network_cold_start", starts, "for a sandbox that has only loopback"),
		added("network_connect", connect, "to connect directly and read a greeting"),
		row{
			Name: "network_throughput", Callers: 1, Unit: "MiB/s", Value: median(rate[1]), Ratio: median(rate[1]) / median(rate[0]),
			spread: [2]float64{quantile(rate[1], 0), quantile(rate[1], 1)}, note: "a direct connection carries " + number(median(rate[0])),
		})
	return nil
}

// serveDials greets each client and discards what it sends, one at a time, until l closes.
func serveDials(l net.Listener) {
	block := make([]byte, transferBlock)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		for _, err = conn.Write(block[:1]); err == nil; {
			_, err = conn.Read(block)
		}
		_ = conn.Close()
	}
}

func measureDials(_ context.Context, address string) (dialResult, error) {
	block := make([]byte, transferBlock)
	var times []float64
	transfer := func(size int) error {
		started := time.Now()
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Read(block)
		times = append(times, micros(time.Since(started))/1000)
		for sent := 0; sent < size && err == nil; sent += len(block) {
			_, err = conn.Write(block)
		}
		if err = errors.Join(err, conn.(*net.TCPConn).CloseWrite()); err == nil {
			_, err = io.ReadAll(conn)
		}
		return err
	}
	for range dials {
		if err := transfer(0); err != nil {
			return dialResult{}, err
		}
	}
	started := time.Now()
	err := transfer(transferBytes)
	return dialResult{median(times), transferBytes >> 20 / time.Since(started).Seconds()}, err
}

// networkStarts times instance starts without a gateway and with one. It uses sandboxes of
// its own, because a node connects every instance, even one with `network: none`.
func (b *bench) networkStarts(ctx context.Context) (ms [2][]float64, err error) {
	gateway, err := network.New(network.Config{})
	if err != nil {
		return ms, err
	}
	var boxes [2]*sandbox.Sandbox
	for i, g := range []*network.Gateway{nil, gateway} {
		cfg := sandbox.DefaultConfig()
		cfg.DataDir = filepath.Join(b.dir, fmt.Sprint("sandbox-", i))
		cfg.Gateway = g
		if boxes[i], err = sandbox.New(cfg); err != nil {
			return ms, err
		}
		defer boxes[i].Close()
	}
	for i := range 4 * b.plan.colds {
		<-time.After(coldPause)
		started := time.Now()
		p, err := boxes[i%2].Start(ctx, sandbox.Spec{Instance: "bench", Path: "/bin/true", Network: &network.Owner{}})
		if err != nil {
			return ms, err
		}
		ms[i%2] = append(ms[i%2], micros(time.Since(started))/1000)
		p.Kill()
	}
	return ms, nil
}

// approveLoopback lets functions and connections reach the benchmark's own servers.
func (c *nodes) approveLoopback(ctx context.Context) error {
	return c.client.PutNetworkRules(ctx, wire.NetworkRules{Private: []string{"127.0.0.0/8"}})
}
