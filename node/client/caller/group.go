package caller

import (
	"context"
	"fmt"
	"iter"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

type (
	// Selector selects the submitted calls that match all of its fields.
	Selector = wire.Selector
	// Counts says how many of a group's calls and messages are in each state.
	Counts = wire.Group
)

// Selection is the calls that a [Selector] matches at the time of each request.
type Selection struct {
	c        *Client
	selector Selector
	// err is set for a group whose name is invalid. An empty one would select all of the app's calls.
	err error
}

// Select returns a selection of the app's calls. s.Function is a name as for [NewFunction], so it may name another app.
func (c *Client) Select(s Selector) Selection {
	app, _ := c.split(s.Function)
	return Selection{c: c.InApp(app), selector: s}
}

// List iterates over the calls, the unfinished ones first. It stops after an error. The token also needs the scope read.
func (s Selection) List(ctx context.Context) iter.Seq2[*CallStatus, error] {
	return func(yield func(*CallStatus, error) bool) {
		if s.err != nil {
			yield(nil, s.err)
			return
		}
		for page, err := range s.c.api.InvocationPages(ctx, s.c.app, s.selector) {
			if err != nil {
				yield(nil, fmt.Errorf("list calls: %w", translate(err)))
				return
			}
			for i := range page.Items {
				if !yield(&page.Items[i], nil) {
					return
				}
			}
		}
	}
}

// Cancel cancels the calls that wait or run, and returns their number. The selector must not be empty.
func (s Selection) Cancel(ctx context.Context) (int, error) {
	return s.change(ctx, "cancel", s.c.api.CancelInvocations)
}

// Redrive gives the calls that have failed new attempts, and returns their number.
func (s Selection) Redrive(ctx context.Context) (int, error) {
	return s.change(ctx, "redrive", s.c.api.RedriveInvocations)
}

// Delete deletes the results of the calls that have ended, and returns their number. Dead letters stay. The selector must not be empty.
func (s Selection) Delete(ctx context.Context) (int, error) {
	return s.change(ctx, "delete", s.c.api.DeleteInvocations)
}

func (s Selection) change(ctx context.Context, action string, do func(context.Context, string, Selector) (int, error)) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := do(ctx, s.c.app, s.selector)
	return n, wrap(action, "calls", translate(err))
}

// Group is the calls and messages that were submitted with one [WithGroup].
type Group struct{ Selection }

// Group returns a group of the app. It exists while it has calls or results; nothing creates it.
func (c *Client) Group(name string) Group {
	g := Group{c.Select(Selector{Group: name})}
	if err := wire.CheckGroup(name); err != nil {
		g.err = fmt.Errorf("%w: %w", client.ErrInvalid, err)
	}
	return g
}

// Counts returns the group's present counts.
func (g Group) Counts(ctx context.Context) (*Counts, error) {
	counts, err := g.c.api.Group(ctx, g.c.app, g.selector.Group)
	return counts, wrap("count group", g.selector.Group, translate(err))
}

// Wait returns the counts once none of the group's calls waits or runs. The end of ctx cancels nothing.
func (g Group) Wait(ctx context.Context) (*Counts, error) {
	counts, err := g.c.api.WaitGroup(ctx, g.c.app, g.selector.Group)
	return counts, wrap("wait for group", g.selector.Group, err)
}
