package certs

import (
	"errors"
	"net"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/backoff"
)

// The retries stay within https://letsencrypt.org/docs/rate-limits/. An order that fails tries both
// challenges, so it counts as two orders and two failed validations.
const (
	// A name may fail five validations in an hour. So only the first retry is quick, which
	// covers a DNS record that was added a moment late.
	firstRetry, minRetry, maxRetry = 5 * time.Minute, time.Hour, 6 * time.Hour
	// A name is suspended after 1,152 failures in a row, of which one is forgiven each day. After about
	// a month of failures, the retries slow down to that rate.
	maxEagerRetries, lastingRetry = 120, 48 * time.Hour
	// An account gains an order every 36 seconds, of which the retries leave some to new domains.
	letsEncryptRetryGap = 90 * time.Second
	// minReconnect is the first delay while the CA is unreachable, which counts toward no limit.
	minReconnect = 2 * time.Minute
)

const (
	// maxError bounds the text of the failures, which the CA chooses and the state stores.
	maxError = 600
	// latestCause separates the first cause in that text from a different one that came later.
	latestCause = "; the latest order: "
)

// afterOrder returns a copy of d with the outcome of an order and the time of the next.
func afterOrder(d *clusterpb.Domain, cert *clusterpb.Certificate, failure error, now time.Time) *clusterpb.Domain {
	d = proto.CloneOf(d)
	if failure == nil {
		d.Certificate = cert
		d.Failures = 0
		d.LastError = ""
		d.OrderUnixMs = now.UnixMilli() + (cert.GetExpiresUnixMs()-now.UnixMilli())*2/3
		return d
	}
	d.OrderUnixMs = now.Add(retryDelay(d, failure)).UnixMilli()
	d.LastError = causes(d.GetLastError(), failure)
	d.Failures++
	return d
}

// retryDelay returns how long to wait after another failure of d.
func retryDelay(d *clusterpb.Domain, failure error) time.Duration {
	failures := int(d.GetFailures())
	network, ok := errors.AsType[*net.OpError](failure)
	switch {
	case ok && network.Op == "dial":
		return backoff.Delay(minReconnect, maxRetry, failures)
	case failures == 0 && d.GetLastError() == "": // a renewal by hand resets only the number
		return firstRetry
	case failures >= maxEagerRetries:
		return lastingRetry
	}
	return backoff.Exponential(minRetry, maxRetry, failures-1)
}

// causes returns the text for a series of failures. The first cause stays, because a later one may only follow from it.
func causes(earlier string, failure error) string {
	text := failure.Error()
	if problem, ok := errors.AsType[acme.Problem](failure); ok && problem.Detail != "" { // the rest differs with each order
		text = problem.Detail
	}
	const most = (maxError - len(latestCause)) / 2
	first, _, _ := strings.Cut(earlier, latestCause)
	if first == "" || truncate(first, most) == truncate(text, most) {
		return truncate(text, maxError)
	}
	return truncate(first, most) + latestCause + truncate(text, most)
}

func truncate(text string, bytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytes)], "")
}
