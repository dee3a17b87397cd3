package api

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/api/eventing"
	"github.com/covey-dev/covey/node/api/httpserver"
	"github.com/covey-dev/covey/node/api/invocation"
	"github.com/covey-dev/covey/node/api/management"
	"github.com/covey-dev/covey/node/api/rest"
)

// AccessKeys does the work that needs the secrets of access keys.
type AccessKeys interface {
	invocation.AccessKeys
	management.AccessKeys
}

// Config wires a [Server]. Start from [DefaultConfig].
type Config struct {
	// Config has the listener and the limits of connections.
	httpserver.Config

	// Control, Code, Invoker, Async, Operations and AccessKeys do the work. All required.
	Control    rest.Control
	Code       management.Code
	Invoker    invocation.Invoker
	Async      invocation.Async
	Operations management.Operations
	AccessKeys AccessKeys
	// Events and Publisher are the event plane; without them its routes answer 503.
	Events    eventing.Broker
	Publisher eventing.Publisher
	// Tables keeps the items of tables; without it their routes answer 503.
	Tables *table.Store

	// Services answer requests that are signed for them, by the name of AWS's service,
	// and authenticate them themselves. "s3" has the paths under /s3/ too.
	Services map[string]http.Handler

	// MaxBody is the largest body in bytes of an invocation, both ways when the
	// answer must be held whole (Lambda's Invoke). Default 6 MiB, which is
	// Lambda's. Larger bodies are held in memory per call.
	MaxBody int64
	// MaxCode is the largest upload in bytes. Default 256 MiB.
	MaxCode int64

	// Logger gets transitions and what went wrong inside; payloads never.
	Logger zerolog.Logger
	// Registry gets this package's metrics and is what /metrics serves. Required.
	Registry *prometheus.Registry
	// Clock dates tokens. Default the machine's.
	Clock clock.Clock
}

// DefaultConfig returns a Config with every default and no collaborators.
func DefaultConfig() Config {
	return Config{
		MaxBody: 6 << 20,
		MaxCode: 256 << 20,
		Config:  httpserver.DefaultConfig(),
		Logger:  zerolog.Nop(),
		Clock:   clock.System{},
	}
}

// Validate reports everything that is wrong, by field name.
func (c *Config) Validate() error {
	var errs []error
	need := func(field string, ok bool, what string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s: %s", field, what))
		}
	}
	need("Control", c.Control != nil, "is required")
	need("Code", c.Code != nil, "is required")
	need("Invoker", c.Invoker != nil, "is required")
	need("Async", c.Async != nil, "is required")
	need("Operations", c.Operations != nil, "is required")
	need("AccessKeys", c.AccessKeys != nil, "is required")
	need("Registry", c.Registry != nil, "is required")
	need("Clock", c.Clock != nil, "is required")
	need("MaxBody", c.MaxBody > 0, "must be positive")
	need("MaxCode", c.MaxCode > 0, "must be positive")
	need("MaxHeader", c.MaxHeader > 0, "must be positive")
	need("HeaderTimeout", c.HeaderTimeout > 0, "must be positive")
	need("BodyTimeout", c.BodyTimeout > 0, "must be positive")
	need("WriteTimeout", c.WriteTimeout > 0, "must be positive")
	need("IdleTimeout", c.IdleTimeout > 0, "must be positive")
	need("DrainTimeout", c.DrainTimeout > 0, "must be positive")
	need("MaxConns", c.MaxConns >= 0, "must not be negative")
	need("MaxConnsPerIP", c.MaxConnsPerIP >= 0, "must not be negative")
	return errors.Join(errs...)
}
