package certs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestRetriesStayWithinTheLimitsOfLetsEncrypt(t *testing.T) {
	t.Parallel()
	const validationsPerOrder, perHour, inARow = 2, 5, 1152
	for name, d := range map[string]*clusterpb.Domain{"new": {}, "renewed by hand": {LastError: "no such host"}} {
		began := time.Unix(1e9, 0)
		var orders []time.Time
		if d.GetLastError() != "" {
			orders = append(orders, began.Add(-time.Minute))
		}
		for now := began; now.Sub(began) < 10*365*day; now = time.UnixMilli(d.GetOrderUnixMs()) {
			orders = append(orders, now)
			if earlier := len(orders) - 1 - perHour/validationsPerOrder; earlier >= 0 && now.Sub(orders[earlier]) <= time.Hour {
				t.Fatalf("%s: over %d validations fail in the hour before order %d", name, perHour, len(orders))
			}
			if forgiven := int(now.Sub(began) / day); len(orders)*validationsPerOrder-forgiven >= inARow {
				t.Fatalf("%s: the name is suspended after %v", name, now.Sub(began))
			}
			d = afterOrder(d, nil, errors.New("no such host"), now)
		}
	}
}

func TestTheFirstCauseStaysUntilAnOrderSucceeds(t *testing.T) {
	t.Parallel()
	now, d := time.Unix(1e9, 0), new(clusterpb.Domain)
	const cause = "DNS problem: NXDOMAIN looking up A for shop.example"
	for order := range 2 {
		d = afterOrder(d, nil, fmt.Errorf("order %d: %w", order, acme.Problem{Type: acme.ProblemTypeDNS, Detail: cause}), now)
	}
	if d.GetLastError() != cause {
		t.Errorf("got %q", d.GetLastError())
	}
	for _, later := range []string{"too many failed authorizations", strings.Repeat("ü", 10_000), "connection refused"} {
		d = afterOrder(d, nil, errors.New(later), now)
		if text := Problem(d, now, true).Error(); !strings.Contains(text, cause) || !strings.Contains(text, later[:10]) || len(d.GetLastError()) > maxError {
			t.Errorf("got %q", text)
		}
	}
	if d = afterOrder(d, new(clusterpb.Certificate), nil, now); d.GetLastError() != "" {
		t.Errorf("after a success: %q", d.GetLastError())
	}
}
