package events

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// MinSuccessorDelay is the least delay with which a task's next run keeps its depth.
const MinSuccessorDelay = time.Second

// Parent is the running call of an event, whose handler may schedule its own next run.
//
// Each call or message that a handler causes is one step deeper, so that loops end. One that goes to the
// handler's own function or queue, with a delay, is its successor instead, and keeps the depth. The store
// admits one successor for each message, whatever its attempts. Such a chain can go on for ever, but cannot multiply.
type Parent struct {
	App, Function string
	// Queue has delivered the event. It is empty if the call is synchronous or unknown.
	Queue, RequestID string
	Depth            uint8
}

type parentKey struct{}

// WithParent returns a context whose appends may add p's successor, and whose waits are those of p's handler.
func WithParent(ctx context.Context, p Parent) context.Context {
	_, _, name, err := Split(p.Queue)
	if err != nil {
		return ctx
	}
	p.RequestID = strings.TrimSuffix(p.RequestID, "@"+name) // a job's request ID also names its queue
	return context.WithValue(ctx, parentKey{}, p)
}

// WaiterOf names the Parent in ctx, or returns nil.
func WaiterOf(ctx context.Context) *eventspb.Waiter {
	p, ok := ctx.Value(parentKey{}).(Parent)
	if !ok {
		return nil
	}
	return &eventspb.Waiter{Queue: p.Queue, Id: p.RequestID}
}

// AsSuccessor returns a copy of txn in which an append is the successor of the Parent in ctx, or nil if none
// can be. Implementations of Log and Store try that copy first, and commit txn if it is refused.
func AsSuccessor(ctx context.Context, txn *eventspb.Txn) *eventspb.Txn {
	p, ok := ctx.Value(parentKey{}).(Parent)
	if !ok {
		return nil
	}
	if kind, _, _, _ := Split(p.Queue); kind.Durable() {
		return nil
	}
	at := slices.IndexFunc(txn.GetAppends(), func(a *eventspb.Append) bool {
		own := a.GetQueue() == p.Queue || a.GetQueue() == Name(KindAsync, p.App, p.Function)
		return own && a.GetDelayMs() >= MinSuccessorDelay.Milliseconds()
	})
	if at < 0 {
		return nil
	}
	txn = proto.CloneOf(txn)
	a := txn.GetAppends()[at]
	a.ParentQueue = p.Queue
	a.ParentId = p.RequestID
	// Concatenated protobuf messages decode as one, and the later attributes win.
	attributes := map[string]string{AttrDepth: strconv.Itoa(int(p.Depth)), AttrParent: p.RequestID}
	a.Message = append(a.Message, Encode(&eventspb.Message{Attributes: attributes})...)
	return txn
}
