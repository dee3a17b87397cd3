package stdio

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// Environment returns a copy of base plus the variables that describe a call. The first
// five are always set; the rest are omitted when empty.
//
//	COVEY_REQUEST_ID    the same for every attempt of a call
//	COVEY_ATTEMPT       starts at 1
//	COVEY_APP, COVEY_FUNCTION, COVEY_VERSION
//	COVEY_NODE          node id
//	COVEY_DEADLINE_MS   deadline in Unix milliseconds
//	COVEY_CONTENT_TYPE  content type of the payload
//	COVEY_INPUT_NAME    name of a map's file or object
//	COVEY_TRACE         W3C traceparent
//	COVEY_DEPTH         nesting depth of function-to-function calls
//	COVEY_ATTRIBUTES    all attributes as a JSON object
//	COVEY_ATTR_NAME     one attribute; NAME is upper case, with _ for non-alphanumerics
func Environment(base []string, i covey.Invocation) []string {
	env := make([]string, len(base), len(base)+10+len(i.Attributes))
	copy(env, base)
	env = append(env,
		"COVEY_REQUEST_ID="+i.RequestID,
		"COVEY_ATTEMPT="+strconv.Itoa(i.Attempt),
		"COVEY_APP="+i.App,
		"COVEY_FUNCTION="+i.Function,
		"COVEY_VERSION="+strconv.FormatUint(i.Version, 10),
	)
	add := func(name, value string) {
		// An environment variable cannot contain a NUL byte.
		if value != "" && strings.IndexByte(value, 0) < 0 {
			env = append(env, name+"="+value)
		}
	}
	add("COVEY_NODE", i.Node)
	if !i.Deadline.IsZero() {
		add("COVEY_DEADLINE_MS", strconv.FormatInt(i.Deadline.UnixMilli(), 10))
	}
	add("COVEY_CONTENT_TYPE", i.ContentType)
	add("COVEY_INPUT_NAME", frame.UnescapeName(i.Attributes[frame.AttributeInputName]))
	add("COVEY_TRACE", i.Trace)
	if i.Depth > 0 {
		add("COVEY_DEPTH", strconv.Itoa(i.Depth))
	}
	if len(i.Attributes) == 0 {
		return env
	}
	if all, err := json.Marshal(i.Attributes); err == nil {
		add("COVEY_ATTRIBUTES", string(all))
	}
	for name, value := range asserted.Escape(i.Attributes, imitates) {
		add("COVEY_ATTR_"+variable(name), value)
	}
	return env
}

// imitates reports whether a sender's name, such as http_method, would get the variable of one of Covey's.
func imitates(name string) bool {
	return !asserted.Reserved(name) && asserted.Reserved(strings.ReplaceAll(variable(name), "_", "-"))
}

// variable converts name to a valid shell variable name.
func variable(name string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z':
			return c - 'a' + 'A'
		case c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
			return c
		}
		return '_'
	}, name)
}

// Base returns the environment shared by all calls: own without the platform's
// variables, overridden by the function's. It omits those that carry the [Options].
func Base(own []string, s *runtimesdk.Setup) []string {
	var env []string
	for _, v := range own {
		name, _, _ := strings.Cut(v, "=")
		if strings.HasPrefix(name, "COVEY_") || strings.HasPrefix(name, "PLUGIN_") || s.Env.Get(name) != "" {
			continue
		}
		env = append(env, v)
	}
	for _, a := range s.Env {
		if !slices.Contains([]string{EnvInitRun, EnvStreamOutput, EnvOutputType, EnvPipefail}, a.Name) {
			env = append(env, a.Name+"="+a.Value)
		}
	}
	return env
}

// timeoutReplyDelay is how long a response is delayed once its deadline has passed.
const timeoutReplyDelay = 500 * time.Millisecond

// Expired returns the error for a call whose context is done. On a timeout, the node
// kills the instance and responds to the caller itself. Expired sleeps to avoid racing
// with that, so its error is seen only if the node keeps the instance alive.
func Expired(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		time.Sleep(timeoutReplyDelay)
	}
	return ctx.Err()
}
