// Package history is what the publishers and the functions of a storm saw, and the
// rules that hold for it whatever happened to the nodes. It is pure: it knows neither
// nodes nor faults, and its tests give it histories with one rule broken each.
package history

import (
	"fmt"
	"strings"
	"time"
)

// Sent is an event as its publisher knows it.
type Sent struct {
	ID string
	// Source is where it was published: "queue/orders".
	Source string
	// Key puts events of the same source and publisher in order; empty means none.
	Key string
	// Subscribers are those whom it is for.
	Subscribers []string
	// Began and Ended are of the publishing. Events of one key do not overlap.
	Began, Ended time.Time
	// Accepted means that the publisher was told so. Otherwise nobody knows, and the
	// event may be there or not.
	Accepted bool
	// Once means that the platform made the event itself, as it does for the tick of a
	// schedule: then all its deliveries must be of one message.
	Once bool
	// Note is what else the publisher knows, for people.
	Note string
}

// Arrival is a delivery of an event to a function. They are in the order of their ends.
type Arrival struct {
	Subscriber, ID string
	// Message is the platform's id of it.
	Message string
	Attempt int
	Node    string
	// Began and Ended are of the function's work.
	Began, Ended time.Time
	// Done means that the function answered with success.
	Done bool
}

// Letter is a dead letter.
type Letter struct{ Subscriber, ID, Reason string }

// History is everything that was seen.
type History struct {
	Sent     []Sent
	Arrivals []Arrival
	Dead     []Letter
}

// place is an event at one of its subscribers.
type place struct{ subscriber, id string }

func (s *Sent) String() string {
	outcome := "accepted"
	if !s.Accepted {
		outcome = "with an unknown outcome"
	}
	text := fmt.Sprintf("%s of %s, sent %s to %s, %s", s.ID, s.Source, stamp(s.Began), stamp(s.Ended), outcome)
	if s.Key != "" {
		text += ", key " + s.Key
	}
	if s.Note != "" {
		text += " (" + s.Note + ")"
	}
	return text
}

func (a *Arrival) String() string {
	end := "failed"
	if a.Done {
		end = "done"
	}
	return fmt.Sprintf("%s to %s at %s on %s, attempt %d, message %s: %s", stamp(a.Began), stamp(a.Ended), a.Subscriber, a.Node, a.Attempt, a.Message, end)
}

func stamp(t time.Time) string { return t.Format("15:04:05.000") }

// Story is all that is known of an event, for people.
func (h *History) Story(id string) string {
	var b strings.Builder
	for i := range h.Sent {
		if h.Sent[i].ID == id {
			fmt.Fprintf(&b, "\n\t%s", &h.Sent[i])
		}
	}
	for i := range h.Arrivals {
		if h.Arrivals[i].ID == id {
			fmt.Fprintf(&b, "\n\t%s", &h.Arrivals[i])
		}
	}
	for _, l := range h.Dead {
		if l.ID == id {
			fmt.Fprintf(&b, "\n\ta dead letter of %s: %s", l.Subscriber, l.Reason)
		}
	}
	return b.String()
}

// Tally is what became of the events of one source.
type Tally struct {
	Source string
	// Accepted events were promised to their subscribers, the others refused or without an
	// answer.
	Accepted, Refused int
	// Delivered counts events that a subscriber worked off, for each of them, and Doubles
	// how often one was worked off again.
	Delivered, Doubles int
	Dead               int
}

// Tallies are those of all sources, in the order in which they were first published to.
func (h *History) Tallies() []*Tally {
	var all []*Tally
	sources, events := map[string]*Tally{}, map[string]*Tally{}
	for i := range h.Sent {
		s := &h.Sent[i]
		t := sources[s.Source]
		if t == nil {
			t = &Tally{Source: s.Source}
			sources[s.Source], all = t, append(all, t)
		}
		events[s.ID] = t
		if s.Accepted {
			t.Accepted++
		} else {
			t.Refused++
		}
	}
	done := map[place]bool{}
	for i := range h.Arrivals {
		a := &h.Arrivals[i]
		at, t := place{a.Subscriber, a.ID}, events[a.ID]
		switch {
		case t == nil || !a.Done:
		case done[at]:
			t.Doubles++
		default:
			done[at] = true
			t.Delivered++
		}
	}
	for _, l := range h.Dead {
		if t := events[l.ID]; t != nil {
			t.Dead++
		}
	}
	return all
}
