// Package fairshare implements fair queueing for a resource that is held and then
// released, such as memory or CPU slots. The waiter with the lowest usage goes first.
//
// Usage is the amount held multiplied by time, and decays to about a third in ten
// seconds. Using an uncontended resource therefore has no lasting penalty, and idle
// time earns no credit.
//
// The package has no clock, goroutines or locks. Callers pass in the time, so the
// executor and the simulator can run the same code.
package fairshare

import (
	"iter"
	"math"
	"time"
)

const (
	// decayTime is the time constant of the exponential decay of usage.
	decayTime = 10 * time.Second
	// requestTTL is how long a request lasts unless it is renewed.
	requestTTL = time.Second
	// negligible is the usage below which an account is dropped. Usage in either bytes
	// or slots reaches it within minutes.
	negligible = 1e-3
)

// Shares tracks the holders of a resource and its waiters. The zero value is ready to
// use.
type Shares[K comparable] struct {
	accounts map[K]*account
	arrivals uint64
}

// account is the state of one key.
type account struct {
	held float64
	used float64   // decayed held × seconds
	at   time.Time // when used was computed

	wants   float64   // amount requested, or 0
	arrival uint64    // breaks ties in arrival order
	until   time.Time // when the request expires
}

// update advances the usage to now.
func (a *account) update(now time.Time) {
	dt := now.Sub(a.at).Seconds()
	if dt <= 0 {
		return
	}
	// Decay the old usage and add the decayed integral of the amount held.
	decay := math.Exp(-dt / decayTime.Seconds())
	a.used = a.used*decay + a.held*decayTime.Seconds()*(1-decay)
	a.at = now
}

// weight returns past usage plus the steady-state usage of holding held+more. A large
// holder thus ranks as heavier before its usage has accumulated.
func (a *account) weight(more float64) float64 {
	return a.used + (a.held+more)*decayTime.Seconds()
}

func (s *Shares[K]) account(k K, now time.Time) *account {
	a := s.accounts[k]
	if a == nil {
		if s.accounts == nil {
			s.accounts = map[K]*account{}
		}
		a = &account{at: now}
		s.accounts[k] = a
	}
	a.update(now)
	return a
}

// Hold adds n to the amount that k holds. A negative n releases.
func (s *Shares[K]) Hold(k K, n float64, now time.Time) {
	a := s.account(k, now)
	a.held = max(0, a.held+n)
}

// Want records that k is waiting for n, or cancels its request if n is 0. Renew the
// request every second to keep its place.
func (s *Shares[K]) Want(k K, n float64, now time.Time) {
	a := s.account(k, now)
	if n > 0 && !a.wanting(now) {
		s.arrivals++
		a.arrival = s.arrivals
	}
	a.wants = n
	a.until = now.Add(requestTTL)
}

func (a *account) wanting(now time.Time) bool { return a.wants > 0 && now.Before(a.until) }

// Waiting returns the number of active requests.
func (s *Shares[K]) Waiting(now time.Time) (n int) {
	for _, a := range s.accounts {
		if a.wanting(now) {
			n++
		}
	}
	return n
}

// Len returns the number of accounts.
func (s *Shares[K]) Len() int { return len(s.accounts) }

// Forget drops accounts with no holdings, requests or usage. Call it periodically.
func (s *Shares[K]) Forget(now time.Time) {
	for k, a := range s.accounts {
		a.update(now)
		if a.held == 0 && a.used < negligible && !a.wanting(now) {
			delete(s.accounts, k)
		}
	}
}

// Weight returns what Least compares.
func (s *Shares[K]) Weight(k K, now time.Time) float64 { return s.account(k, now).weight(0) }

// Least returns the candidate with the lowest weight, or the first of equals. It
// returns false if there are no candidates.
func (s *Shares[K]) Least(candidates iter.Seq[K], now time.Time) (least K, ok bool) {
	lowest := math.Inf(1)
	for k := range candidates {
		if w := s.Weight(k, now); w < lowest {
			least = k
			lowest = w
			ok = true
		}
	}
	return least, ok
}

// First returns the next waiter and the amount it wants, which is 0 if there is none.
// The next waiter has the lowest weight including its request, with ties broken by
// arrival.
func (s *Shares[K]) First(now time.Time) (first K, wants float64) {
	best := s.first(now, nil)
	for k, a := range s.accounts {
		if a == best {
			return k, a.wants
		}
	}
	return first, 0
}

// first is like First but skips one account.
func (s *Shares[K]) first(now time.Time, skip *account) *account {
	var best *account
	for _, a := range s.accounts {
		if a == skip || !a.wanting(now) {
			continue
		}
		a.update(now)
		switch d := compare(a, best); {
		case best == nil, d < 0, d == 0 && a.arrival < best.arrival:
			best = a
		}
	}
	return best
}

// compare orders two waiters by their weight if their requests were granted.
func compare(a, b *account) float64 {
	if b == nil {
		return -1
	}
	return a.weight(a.wants) - b.weight(b.wants)
}

// Before reports whether k may take n now, which is the case if it ranks ahead of every
// other waiter.
func (s *Shares[K]) Before(k K, n float64, now time.Time) bool {
	a := s.account(k, now)
	w := s.first(now, a)
	if w == nil {
		return true
	}
	d := a.weight(n) - w.weight(w.wants)
	earlier := a.wanting(now) && a.arrival < w.arrival
	return d < 0 || d == 0 && earlier
}

// Yields reports whether k should release some of the resource. It should if the first
// waiter, even with its request granted, would not outweigh k.
func (s *Shares[K]) Yields(k K, now time.Time) bool {
	a := s.account(k, now)
	w := s.first(now, a)
	return w != nil && w.weight(w.wants) <= a.weight(0)
}
