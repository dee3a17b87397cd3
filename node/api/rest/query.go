package rest

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/clock"
)

// Query parses a request's query parameters. Its methods record the first mistake in Err, so
// check that before using their results.
type Query struct {
	url.Values
	Err error

	now time.Time
}

// Query returns a parser for the request's query.
func (c *Request) Query() *Query { return &Query{Values: c.R.URL.Query(), now: c.router.Clock.Now()} }

// Check records a mistake unless ok is true.
func (q *Query) Check(ok bool, format string, args ...any) {
	if !ok && q.Err == nil {
		q.Err = BadRequest(fmt.Sprintf(format, args...))
	}
}

// Int returns a number from low to high, or fallback if the parameter is missing.
func (q *Query) Int(key string, fallback, low, high int) int {
	n, err := strconv.Atoi(cmp.Or(q.Get(key), strconv.Itoa(fallback)))
	q.Check(err == nil && low <= n && n <= high, "%s must be a number from %d to %d", key, low, high)
	return n
}

// Uint returns a number such as a position, or 0 if the parameter is missing.
func (q *Query) Uint(key string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(q.Get(key), "0"), 10, 64)
	q.Check(err == nil, "%s must be a number", key)
	return n
}

// Bool returns false if the parameter is missing.
func (q *Query) Bool(key string) bool { return q.OneOf(key, "true", "false") == "true" }

// OneOf returns one of the choices, or "" if the parameter is missing.
func (q *Query) OneOf(key string, choices ...string) string {
	text := q.Get(key)
	q.Check(text == "" || slices.Contains(choices, text), "%s must be one of %s", key, strings.Join(choices, ", "))
	return text
}

// Duration returns a duration that is not negative, or fallback if the parameter is missing.
func (q *Query) Duration(key string, fallback time.Duration) time.Duration {
	if q.Get(key) == "" {
		return fallback
	}
	d, err := clock.ParseDuration(q.Get(key))
	q.Check(err == nil, "%s must be a duration such as 30s, 5m or 7d", key)
	return d
}

// Time accepts an RFC 3339 time or a duration before now. It returns the zero time if the parameter is missing.
func (q *Query) Time(key string) time.Time {
	if t, err := time.Parse(time.RFC3339Nano, q.Get(key)); err == nil || q.Get(key) == "" {
		return t
	}
	age, err := clock.ParseDuration(q.Get(key))
	q.Check(err == nil, "%s is neither an RFC 3339 time nor a duration", key)
	return q.now.Add(-age)
}

// ParseQuery returns a request's parameters, or refuses it. URL.Query would omit the malformed ones.
func ParseQuery(r *http.Request) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, BadRequest("the query is malformed (" + err.Error() + "); escape each % and ; in it")
	}
	return query, nil
}
