// Package freeport reserves a loopback port that another program will bind, or that must stay closed.
//
// Listening on port 0 and closing the listener is racy, because the kernel can give the port to the
// next socket. This package uses ports below the ephemeral range. On Linux, it also takes a lock
// for each port, which all its users in a network namespace share.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
)

// The range of ports to use. Linux's ephemeral range starts at 32768.
const (
	firstPort = 16000
	ports     = 16000
)

// attempts is how many ports Reserve tries.
const attempts = 100

// Reserve returns a port that is free on 127.0.0.1 for both TCP and UDP. It stays reserved until
// release is called, or becomes garbage.
func Reserve() (port int, release func(), err error) {
	for range attempts {
		port = firstPort + rand.IntN(ports)
		if release, err = reserve(port); err == nil {
			return port, release, nil
		}
	}
	return 0, nil, fmt.Errorf("find a free port: %w", err)
}

func reserve(port int) (release func(), err error) {
	release = func() {}
	if runtime.GOOS == "linux" { // an abstract socket belongs to no user, and disappears with its process
		lock, err := net.Listen("unix", fmt.Sprintf("@covey-port-%d", port))
		if err != nil {
			return nil, err
		}
		release = func() { _ = lock.Close() }
	}
	if err := probe(fmt.Sprintf("127.0.0.1:%d", port)); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// probe returns an error unless address can be bound.
func probe(address string) error {
	// A child that is forked meanwhile would keep the port bound until it calls exec.
	if runtime.GOOS == "linux" { // elsewhere, package net takes this lock itself
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", address)
	if err == nil {
		err = udp.Close()
	}
	return errors.Join(err, tcp.Close())
}
