package submission

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/httptext"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// FromHeaders returns the options in a request's headers. They are not validated yet.
func FromHeaders(r *http.Request) (o wire.CallOptions, err error) {
	o.Group = rest.Header(r, wire.HeaderGroup)
	o.Priority = rest.Header(r, wire.HeaderPriority)
	o.OrderKey = rest.Header(r, wire.HeaderOrderKey)
	o.Dedup = rest.Header(r, wire.HeaderIdempotencyKey)
	o.Unique = rest.Header(r, wire.HeaderUnique)
	o.After = rest.Header(r, wire.HeaderAfter)
	if text := rest.Header(r, wire.HeaderDelay); text != "" {
		if o.DelayMS, err = strconv.ParseInt(text, 10, 64); err != nil {
			return o, invalid("%s must be a number of milliseconds, up to 366 days", wire.HeaderDelay)
		}
	}
	o.Replace, err = Flag(wire.HeaderReplace, rest.Header(r, wire.HeaderReplace))
	return o, err
}

// Attributes returns the attributes that a call's sender has put in its headers, or nil.
func Attributes(r *http.Request) (map[string]string, error) {
	all := rest.Attributes(r)
	encoded := rest.Header(r, wire.HeaderMoreAttributes)
	if encoded == "" {
		return all, nil
	}
	query, err := url.ParseQuery(encoded)
	if err != nil {
		return nil, invalid("%s must have names and values as in a URL's query", wire.HeaderMoreAttributes)
	}
	more := make(map[string]string, len(query))
	for name, values := range query {
		more[name] = httptext.UTF8(strings.Join(values, ", "))
	}
	if more, err = headerAttributes(more); err != nil {
		return nil, err
	}
	maps.Copy(more, all)
	return more, nil
}

// Flag parses the value of an option that is true or false. Empty means false.
func Flag(name, value string) (bool, error) {
	if value != "" && value != "true" && value != "false" {
		return false, invalid("%s must be true or false, not %.40q", name, value)
	}
	return value == "true", nil
}

// RefuseOptions returns an error if the request for a synchronous call has a header that only an asynchronous one can honor.
func RefuseOptions(r *http.Request) error {
	for _, name := range [...]string{
		wire.HeaderOutput, wire.HeaderDelay, wire.HeaderGroup, wire.HeaderPriority, wire.HeaderOrderKey, wire.HeaderReplace, wire.HeaderUnique, wire.HeaderAfter,
	} {
		if rest.Header(r, name) != "" {
			return invalid("%s needs an asynchronous call", name)
		}
	}
	return nil
}

// apply validates options, and gives them to a call. The call keeps the group that it has inherited, unless they name another or none.
func apply(call *dispatch.Submission, o wire.CallOptions) error {
	if err := o.Validate(); err != nil {
		return invalid("%v", err)
	}
	if o.Group != "" || o.NoGroup {
		call.Group = o.Group
	}
	call.Priority = o.Priority // an explicit "normal" overrides the priority of a task
	call.OrderKey = o.OrderKey
	call.Dedup = o.Dedup
	call.Replace = o.Replace
	call.Unique = o.Unique
	call.After = o.After
	call.Delay = time.Duration(o.DelayMS) * time.Millisecond
	return nil
}

// ApplyToEvent is like apply for an event. It leaves the event's delay, which has a default.
func ApplyToEvent(e *publish.Event, o wire.CallOptions) error {
	if err := o.Validate(); err != nil {
		return invalid("%v", err)
	}
	if o.Unique+o.After != "" {
		return invalid("unique and after are options of a call, and not of a message")
	}
	if o.Group != "" || o.NoGroup {
		e.Group = o.Group
	}
	e.Priority = events.ParsePriority(o.Priority)
	e.Key = o.OrderKey
	e.Dedup = o.Dedup
	e.Replace = o.Replace
	return nil
}

func invalid(format string, args ...any) error {
	return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf(format, args...))
}
