package durable

import (
	"context"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
)

// maxCounted limits the executions of one function that CountGroups reads for a group.
const maxCounted = 5000

// GroupCounts counts the executions of one function in a group.
type GroupCounts struct {
	Function string
	// Failed includes those that have timed out.
	Open, Succeeded, Failed, Stopped uint64
	// More means that there are later ones, which have not been counted.
	More bool
}

// CountGroups counts the executions that [Query.Group] selects, for some of an app's groups. The store counts a group's
// messages, but an execution that waits has none. So each head is listed under its group, which also keeps the group alive.
func (e *Engine) CountGroups(ctx context.Context, app string, groups []string) (map[string][]GroupCounts, error) {
	functions, _, err := e.queues(ctx, events.Name(events.KindRun, app, ""))
	if err != nil {
		return nil, err
	}
	found := map[string][]GroupCounts{}
	for _, group := range groups {
		for _, f := range functions {
			counts, err := e.countGroup(ctx, f, group)
			if err != nil {
				return nil, err
			}
			if counts != (GroupCounts{}) {
				counts.Function = f.Function
				found[group] = append(found[group], counts)
			}
		}
	}
	return found, nil
}

func (e *Engine) countGroup(ctx context.Context, f Ref, group string) (counts GroupCounts, _ error) {
	// An execution that was given no group is not listed, or each would have a group even if it calls nothing.
	if name, own := strings.CutPrefix(group, f.Function+":"); own {
		x, err := e.Find(ctx, f.App, f.Function, name)
		if orUnknown(err, nil) != nil {
			return counts, err
		}
		if err == nil && x.Group == "" {
			counts.add(x)
		}
	}
	req := &eventspb.RangeRequest{Keyspace: f.keyspace(), Group: group, Max: maxPage}
	for read := 0; read < maxCounted; {
		page, err := e.cfg.Broker.Range(ctx, req)
		if err != nil {
			return counts, err
		}
		for _, item := range page.GetItems() {
			x := &durablepb.Execution{}
			if err := decode(item, x); err != nil {
				return counts, err
			}
			counts.add(x)
			req.After = item.GetKey()
			read++
		}
		if !page.GetMore() {
			return counts, nil
		}
	}
	counts.More = true
	return counts, nil
}

func (c *GroupCounts) add(x *durablepb.Execution) {
	switch {
	case x.EndMs == 0:
		c.Open++
	case hasFailed(x.Status):
		c.Failed++
	case x.Status == Stopped:
		c.Stopped++
	default:
		c.Succeeded++
	}
}
