//go:build !linux

package plugins

import (
	"context"
	"errors"
	"net"
)

// Instances run on Linux only. These let the command line build elsewhere.

func dialInstance(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported }

func listenForInstance(_, _ string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func acknowledge(int) {}
