package container

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const serverVariable = "COVEY_SERVER"

// UnhealthyFile is a file in the instance's directory. It is empty or missing unless the server keeps failing its health check.
const UnhealthyFile = ".unhealthy"

// Server tells the runtime http how to find a web server, and when it is ready.
type Server struct {
	// Health is the path of the health check, "none" or empty. Host is its Host header.
	Health, Host string
	// Check is the command of the image's HEALTHCHECK. For its options, 0 means Docker's default.
	Check                       []string
	CheckTimeout, CheckInterval time.Duration
	CheckRetries                int
	// StartTimeout is how long the node waits for the instance.
	StartTimeout time.Duration
	// Trial means that the instance only shows whether a new version starts.
	Trial bool
	// OwnNetwork means that all listeners in the instance's network are its own.
	OwnNetwork bool

	// The rest is only for a runtime that hosts events. Own names the function's own variables. Provided holds
	// those that lead to Covey's AWS APIs, which they may have replaced.
	Own      []string
	Provided map[string]string
	// StopTimeout is how long the instance may take to exit.
	StopTimeout time.Duration
	// Nonce tells the version from others that had its number. Created is zero until its deploy has stored it.
	Nonce   uint64
	Created time.Time
}

// Variable encodes s. It must be the last variable with its name in SETUP.
func (s Server) Variable() frame.Attribute {
	text, _ := json.Marshal(s) // these types always encode
	return frame.Attribute{Name: serverVariable, Value: string(text)}
}

// ServerFrom returns the node's Server and removes it from setup.
func ServerFrom(setup *runtimesdk.Setup) (s Server, err error) {
	text := "{}"
	setup.Env = slices.DeleteFunc(setup.Env, func(a frame.Attribute) bool {
		if a.Name == serverVariable {
			text = a.Value
		}
		return a.Name == serverVariable
	})
	err = json.Unmarshal([]byte(text), &s)
	return s, err
}
