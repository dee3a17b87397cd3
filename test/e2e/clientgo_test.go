package e2e

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/node/client/wire"
)

// goDriver performs the steps of the conformance suite with package caller.
func goDriver(t *testing.T, env []string) driver {
	t.Helper()
	var cfg caller.Config
	for _, pair := range env {
		switch name, value, _ := strings.Cut(pair, "="); name {
		case "COVEY_ADDR":
			cfg.Addresses = strings.Split(value, ",")
		case "COVEY_TOKEN":
			cfg.Token = value
		}
	}
	c, err := caller.New(cfg)
	check(t, err)
	t.Cleanup(c.Close)
	return func(ctx context.Context, s step) (o outcome) {
		var g goStep // JSON gives the options their types
		text, _ := json.Marshal(s)
		if err := json.Unmarshal(text, &g); err != nil {
			return driverFailed(err)
		}
		own, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the test's deadline would replace the client's default
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		ctx = own
		if g.Options.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Duration(g.Options.Timeout*float64(time.Second)))
			defer cancel()
		}
		value, err := g.perform(ctx, c)
		if err != nil {
			if unconfirmed, ok := errors.AsType[*caller.UnconfirmedError](err); ok {
				return outcome{Error: &stepError{Type: "OutcomeUnknown", Message: err.Error(), Platform: true, RetryID: unconfirmed.RetryID}}
			}
			o.Error = goError(err)
			o.Error.NotStarted = errors.Is(err, caller.ErrUnavailable)
			return o
		}
		o.Value, _ = json.Marshal(value)
		return o
	}
}

type goStep struct {
	On, Name, Op string
	Args         []any
	Options      goOptions
}

type goOptions struct {
	caller.Selector
	Priority, Key, Dedup   string
	Unique, After, Zone    string
	Replace, Each, Receipt bool
	Delay, Timeout         float64
	RetryID                string `json:"retry_id"`
	Revision               *uint64
}

func (o goOptions) ofCall() []caller.Option {
	var all []caller.Option
	add := func(given bool, option caller.Option) {
		if given {
			all = append(all, option)
		}
	}
	add(o.Group != "", caller.WithGroup(o.Group))
	add(o.Priority != "", caller.WithPriority(caller.Priority(o.Priority)))
	add(o.Key != "", caller.WithOrderKey(o.Key))
	add(o.Dedup != "", caller.WithDedup(o.Dedup))
	add(o.Unique != "", caller.WithUnique(o.Unique))
	add(o.After != "", caller.WithAfter(o.After))
	add(o.RetryID != "", caller.WithRetryID(o.RetryID))
	add(o.Replace, caller.WithReplace())
	add(o.Delay > 0, caller.WithDelay(time.Duration(o.Delay*float64(time.Second))))
	return all
}

func (o goOptions) plain(r caller.Receipt) any {
	if o.Receipt {
		return fields{"id": r.ID, "duplicate": r.Duplicate}
	}
	return r.ID
}

func (s goStep) perform(ctx context.Context, c *caller.Client) (any, error) {
	var first string
	if len(s.Args) > 0 {
		first, _ = s.Args[0].(string)
	}
	selection, task := c.Select(s.Options.Selector), caller.NewFunction[any, any](c, "task")
	if s.On == "group" {
		selection = c.Group(s.Name).Selection
	}
	switch s.On + "." + s.Op {
	case ".invoke":
		return caller.NewFunction[any, any](c, first).Invoke(ctx, s.Args[1])
	case ".submit":
		receipt, err := caller.NewFunction[any, any](c, first).Submit(ctx, s.Args[1], s.Options.ofCall()...)
		return s.Options.plain(receipt), err
	case ".submit_all":
		return s.submitAll(ctx, task)
	case ".status":
		status, err := task.Status(ctx, first)
		if err == nil && status.Priority == "" {
			status.Priority = wire.PriorityNormal
		}
		return status, err
	case ".wait":
		return task.Wait(ctx, first)
	case ".cancel":
		if err := task.Cancel(ctx, first); !errors.Is(err, caller.ErrNotFound) {
			return true, err
		}
		_, err := task.Status(ctx, first) // Go does not tell a call that has ended from an unknown one
		return false, err
	case ".schedule":
		when := caller.When{Cron: s.Args[2].(string), Zone: s.Options.Zone}
		return nil, caller.NewFunction[any, any](c, first).Schedule(ctx, s.Args[1].(string), when, s.Args[3], s.Options.ofCall()...)
	case ".unschedule":
		if err := task.Unschedule(ctx, s.Args[1].(string)); !errors.Is(err, caller.ErrNotFound) {
			return true, err
		}
		return false, nil
	case ".schedules":
		return collect(task.Schedules(ctx), func(s caller.Schedule[any]) any {
			return listedSchedule{Key: s.Key, Cron: s.Cron, Zone: s.Zone, Payload: s.Input, Next: s.Next, Last: s.Last, Problem: s.Problem}
		})
	case "group.counts":
		return c.Group(s.Name).Counts(ctx)
	case "group.wait":
		return c.Group(s.Name).Wait(ctx)
	case "group.list", "select.list":
		return collect(selection.List(ctx), func(call *caller.CallStatus) any { return call })
	case "group.cancel", "select.cancel":
		return selection.Cancel(ctx)
	case "group.redrive":
		return selection.Redrive(ctx)
	case "group.delete", "select.delete":
		return selection.Delete(ctx)
	case "queue.send":
		return caller.NewQueue[any](c, s.Name).Send(ctx, s.Args[0], s.Options.ofCall()...)
	}
	if s.On == "table" {
		return s.onTable(ctx, caller.NewTable[json.RawMessage](c, s.Name), first)
	}
	return s.onBucket(ctx, caller.NewBucket(c, s.Name), first)
}

func (s goStep) submitAll(ctx context.Context, task *caller.Function[any, any]) (ids []any, _ error) {
	var calls []caller.Submission[any]
	for _, payload := range s.Args[1].([]any) {
		var own goStep
		if text, _ := json.Marshal(payload); s.Options.Each {
			_ = json.Unmarshal(text, &own) // it has only options
		}
		calls = append(calls, caller.Submission[any]{Input: payload, Options: own.Options.ofCall()})
	}
	receipts, err := task.SubmitAll(ctx, calls, s.Options.ofCall()...)
	for _, receipt := range receipts {
		ids = append(ids, s.Options.plain(receipt))
	}
	return ids, err
}

func (s goStep) onTable(ctx context.Context, table *caller.Table[json.RawMessage], key string) (any, error) {
	var conditions []caller.ItemOption
	if s.Options.Revision != nil {
		conditions = append(conditions, caller.IfRevision(*s.Options.Revision))
	}
	plain := func(item caller.Item[json.RawMessage]) any {
		return fields{"key": item.Key, "text": string(item.Value), "revision": item.Revision}
	}
	switch s.Op {
	case "put":
		value, _ := json.Marshal(s.Args[1])
		return table.Put(ctx, key, value, conditions...)
	case "delete":
		return nil, table.Delete(ctx, key, conditions...)
	case "list":
		return collect(table.List(ctx, key), plain)
	}
	item, err := table.Get(ctx, key)
	if errors.Is(err, caller.ErrNotFound) {
		return nil, nil
	}
	return plain(item), err
}

func (s goStep) onBucket(ctx context.Context, bucket *caller.Bucket, key string) (any, error) {
	switch s.Op {
	case "put":
		return 0, bucket.Put(ctx, key, "", strings.NewReader(fmt.Sprint(s.Args[1])))
	case "delete":
		return nil, bucket.Delete(ctx, key)
	case "list":
		return collect(bucket.List(ctx, key), func(o caller.Object) any { return o })
	}
	var text strings.Builder
	err := bucket.Get(ctx, key, &text)
	if errors.Is(err, caller.ErrNotFound) {
		return nil, nil
	}
	return fields{"text": text.String()}, err
}

func collect[T any](items iter.Seq2[T, error], plain func(T) any) ([]any, error) {
	all := []any{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, plain(item))
	}
	return all, nil
}

// goError gives an error the type that it has in the other SDKs.
func goError(err error) *stepError {
	if own, ok := errors.AsType[*caller.Error](err); ok {
		return &stepError{Type: own.Type, Message: own.Message}
	}
	out := &stepError{Type: "DriverFailed", Message: err.Error(), Platform: true}
	answer, _ := errors.AsType[*client.Error](err)
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		out.Type = "Untrusted"
	case answer != nil && answer.Code == wire.CodeTooLarge:
		out.Type = "TooLarge"
	case errors.Is(err, context.DeadlineExceeded):
		out.Type = "Timeout"
	case errors.Is(err, caller.ErrUnknownOutcome):
		out.Type = "OutcomeUnknown"
	case errors.Is(err, caller.ErrUnavailable), errors.Is(err, caller.ErrBusy):
		out.Type = "NotStarted"
	case errors.Is(err, caller.ErrCancelled):
		out.Type = "Cancelled"
	case errors.Is(err, caller.ErrNotFound):
		out.Type = "NotFound"
	case errors.Is(err, caller.ErrConflict):
		out.Type = "Conflict"
	case errors.Is(err, caller.ErrInvalid):
		out.Type = "InvalidRequest"
	}
	return out
}
