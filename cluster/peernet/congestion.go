package peernet

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// sampleEvery is how often a Mux reads the kernel's measurements of its connections.
	sampleEvery = 2 * time.Second
	// fullSamples is how many in a row must find a link full before it is called so.
	fullSamples = 2
	// rememberFor is how long a round trip counts after the last connection has fallen silent.
	rememberFor = 30 * time.Second
	// longQueue is a wait that shows a full link even if this node sends little. Delayed acknowledgements take less.
	longQueue = 150 * time.Millisecond
	// slackTrips is how many round trips a timeout grows by. A handshake needs three, and a lost packet about three more.
	slackTrips = 8
	// maxSlack limits that.
	maxSlack = 20 * time.Second
)

// socket is the kernel's view of a TCP connection.
type socket struct {
	// roundTrip is smoothed, and shortest that of an empty link.
	roundTrip, shortest time.Duration
	// idle is the time since it last sent data. heldByReader sums up the time in which the receiver had no room.
	idle, heldByReader time.Duration
	acked              uint64
	// backlog means that bytes wait to be sent.
	backlog bool
}

// Link describes the way to a node, as the latest traffic has found it.
type Link struct {
	// RoundTrip includes Queue, the time that packets wait on their way.
	RoundTrip, Queue time.Duration
	// Rate is what this node sends, in bytes per second.
	Rate float64

	full int // samples in a row
	at   time.Time
}

// String describes a full link for people.
func (l Link) String() string {
	return fmt.Sprintf("%.3g Mbit/s, and packets wait %v", l.Rate*8e-6, l.Queue.Round(time.Millisecond))
}

// FullLinks returns the links on which packets have queued for some seconds. Their nodes still acknowledge, so they are not dead.
func (m *Mux) FullLinks() map[NodeID]Link {
	full := map[NodeID]Link{}
	for node, l := range *m.links.Load() {
		if l.full >= fullSamples {
			full[node] = l
		}
	}
	return full
}

// Slack returns how much longer than on a quick link an exchange with a node may take, going by its latest round trip.
func (m *Mux) Slack(node NodeID) time.Duration {
	return min(slackTrips*(*m.links.Load())[node].RoundTrip, maxSlack)
}

// Distance returns the shortest round trip on any open connection to a node, or an hour if that is unknown. Neither
// a queue nor a busy CPU adds to it.
func (m *Mux) Distance(node NodeID) time.Duration {
	shortest := time.Hour
	for key := range m.open.Range {
		if c := key.(*peerConn); c.peer == node {
			if s, ok := readSocket(c.socket()); ok {
				shortest = min(shortest, s.shortest)
			}
		}
	}
	return shortest
}

// watchLinks measures the links until the Mux is closed, and adapts the connections to them.
func (m *Mux) watchLinks() {
	for backoff.Sleep(m.ctx, sampleEvery) {
		before := *m.links.Load()
		links := m.sample(before, time.Now())
		m.links.Store(&links)
		for node, l := range links {
			if l.full == fullSamples {
				m.log.Info().Str("peer", string(node)).Stringer("link", l).Msg("link is full, so transfers take longer")
			}
		}
		for key := range m.open.Range {
			c := key.(*peerConn)
			// CUBIC fills any queue, and then votes take longer than a leader's lease. BBR keeps it short.
			if links[c.peer].Queue >= longQueue && !c.paced {
				c.paced = true
				useBBR(c.socket())
			}
			if slack := m.Slack(c.peer).Truncate(time.Second); slack != c.slack && !c.patient.Load() {
				c.slack = slack
				setUserTimeout(c.socket(), userTimeout+slack)
			}
		}
	}
}

// sample returns the state of the links that follows before.
func (m *Mux) sample(before map[NodeID]Link, now time.Time) map[NodeID]Link {
	links := map[NodeID]Link{}
	for key := range m.open.Range {
		c := key.(*peerConn)
		s, ok := readSocket(c.socket())
		last := c.sampled
		c.sampled = s
		if ok && s.idle < sampleEvery && s.acked > last.acked {
			links[c.peer] = links[c.peer].add(s, last, before[c.peer].full)
		}
	}
	for node, l := range links {
		l.at = now
		links[node] = l
	}
	for node, l := range before {
		if _, measured := links[node]; !measured && now.Sub(l.at) < rememberFor {
			l.full = 0
			links[node] = l
		}
	}
	return links
}

// add counts a connection that has delivered data since the last sample. full is the link's count until then.
func (l Link) add(s, last socket, full int) Link {
	l.Rate += float64(s.acked-last.acked) / sampleEvery.Seconds()
	l.RoundTrip = max(l.RoundTrip, s.roundTrip)
	l.Queue = max(l.Queue, s.roundTrip-s.shortest)
	limitedByLink := s.backlog && s.heldByReader-last.heldByReader < sampleEvery/4
	if limitedByLink || l.Queue >= longQueue {
		l.full = full + 1
	}
	return l
}
