package durable

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
)

// Search is List for those executions of q.Function whose names begin with prefix. They are in the order of their names.
func (e *Engine) Search(ctx context.Context, app, prefix string, q Query) (page []*durablepb.Execution, next string, err error) {
	if !isWord(app, maxName) || !isWord(q.Function, maxName) || !isWord(prefix, maxName) {
		return nil, "", nil
	} else if q.Marker != "" && !isWord(q.Marker, maxName) {
		return nil, "", q.invalid()
	}
	ref := Ref{App: app, Function: q.Function}
	names, err := e.cfg.Broker.Range(ctx, &eventspb.RangeRequest{Keyspace: ref.keyspace(), Prefix: namePrefix + prefix, After: namePrefix + q.Marker, Max: int32(q.limit())})
	if err != nil {
		return nil, "", err
	}
	for _, item := range names.GetItems() {
		ref.ID = string(item.GetValue())
		if names.GetMore() {
			next = strings.TrimPrefix(item.GetKey(), namePrefix)
		}
		if x, _, err := e.head(ctx, ref); err == nil && q.matches(x) {
			page = append(page, x)
		} else if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, "", err
		}
	}
	return page, next, nil
}

// LastFailure returns the error in an execution's last events, or nil. Unlike Get, it does not read the whole history.
func (e *Engine) LastFailure(ctx context.Context, ref Ref) (*Failure, error) {
	_, last, _, err := e.History(ctx, ref, Paging{Reverse: true, Limit: 3})
	for _, entry := range last {
		if stored := cmp.Or(entry.GetError(), entry.GetOperation().GetError()); stored != nil {
			return e.Failure(ctx, stored)
		}
	}
	return nil, err
}
