package assign

import (
	"errors"
	"testing"
	"time"
)

// manualLease is a lease with a clock that the test controls.
func manualLease() (*Lease, *time.Duration) {
	now := new(time.Duration)
	return &Lease{since: func() time.Duration { return *now }}, now
}

func TestLeaseEndsTenSecondsAfterTheQuestion(t *testing.T) {
	t.Parallel()
	l, now := manualLease()
	if l.valid() {
		t.Error("a node that never heard of the leader has a lease")
	}
	*now = time.Hour
	// A slow response does not reflect the leader's later writes.
	if err := l.renew(func() error { *now += 4 * time.Second; return nil }); err != nil || !l.valid() {
		t.Fatalf("after an answer: %v, valid %v", err, l.valid())
	}
	*now = time.Hour + ReserveLease - 1
	if !l.valid() {
		t.Error("it ended too early")
	}
	*now++
	if l.valid() {
		t.Error("it did not end")
	}
}

func TestLeaseIsNotRenewedWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	l, now := manualLease()
	if err := l.renew(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	cut := errors.New("no leader")
	for range 4 {
		*now += 3 * time.Second
		if err := l.renew(func() error { return cut }); !errors.Is(err, cut) {
			t.Errorf("got %v", err)
		}
	}
	if l.valid() {
		t.Error("a node that was cut off for 12 s has a lease")
	}
	// A late response must not extend the lease.
	if err := l.renew(func() error { *now += ReserveLease; return nil }); err != nil || l.valid() {
		t.Errorf("a late answer: %v, valid %v", err, l.valid())
	}
}
