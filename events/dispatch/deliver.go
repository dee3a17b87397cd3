package dispatch

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/plugins"
)

// This file divides a batch into calls, and keeps the order of each key while some of them fail.

// calls divides tasks into calls. A retried event gets its own call, because a poison message would fail
// the others until all were dead-lettered. Each event for a durable function gets its own call too.
func (b *batch) calls(indexes []int) (all [][]int) {
	for len(indexes) > 0 {
		n := slices.IndexFunc(indexes, func(i int) bool { return b.rule.Durable || b.tasks[i].GetLease().GetAttempt() > 1 })
		if n < 0 {
			n = len(indexes)
		}
		n = max(n, 1)
		all = append(all, indexes[:n])
		indexes = indexes[n:]
	}
	return all
}

// maxTurn is how long the calls of one batch go on before the finished ones are acknowledged.
const maxTurn = time.Second

// deliverInTurn makes calls in order. It holds back the remaining calls once limit has passed, the node
// drains, or a call leaves an event unfinished, which a partition's later records must not overtake.
func (b *batch) deliverInTurn(ctx context.Context, calls [][]int, limit time.Duration) {
	began := time.Now()
	stop := false
	for _, indexes := range calls {
		if stop {
			for _, i := range indexes {
				b.outcomes[i] = outcome{kind: heldBack}
			}
			continue
		}
		b.deliver(ctx, indexes)
		stop = time.Since(began) > limit || b.d.draining.Err() != nil || slices.ContainsFunc(indexes, b.unfinished)
	}
}

// unfinished reports whether a task's outcome may lead to another delivery.
func (b *batch) unfinished(i int) bool {
	if b.outcomes[i].kind == failed {
		return b.mayRetry(b.tasks[i].Delivery, &b.outcomes[i])
	}
	return slices.Contains([]kind{notStarted, interrupted, nodeLost, leaseLost, heldBack}, b.outcomes[i].kind)
}

// deliver invokes the function with the given tasks, halving the batch if it is too
// large for one call. If a batch gets a final error, each event gets a call of its own, to find the one that causes it.
func (b *batch) deliver(ctx context.Context, indexes []int) {
	indexes = b.holdBack(indexes)
	if len(indexes) == 0 {
		return
	}
	if b.rule.Target != nil {
		for _, i := range indexes {
			b.outcomes[i] = b.relay(ctx, i)
		}
		return
	}
	req, err := b.request(indexes...)
	if err != nil {
		indexes = slices.DeleteFunc(slices.Clone(indexes), b.cannotEncode)
		if len(indexes) == 0 {
			return
		}
		req, err = b.request(indexes...)
	}
	if err != nil && len(indexes) == 1 {
		b.outcomes[indexes[0]] = encodeFailed(err)
		return
	}
	if err != nil { // the tasks encode individually but not as a batch
		b.deliverInTurn(ctx, slices.Collect(slices.Chunk(indexes, 1)), math.MaxInt64)
		return
	}
	o := b.invoke(ctx, req, indexes)
	if ctx.Err() != nil && o.kind == failed {
		o = outcome{kind: interrupted, reason: plugins.ErrInterrupted.Error(), node: o.node, lastLines: o.lastLines}
	}
	if half := len(indexes) / 2; o.tooLarge && half > 0 {
		b.deliver(ctx, indexes[:half])
		b.deliver(ctx, indexes[half:])
		return
	}
	o.shared = len(indexes) > 1
	finished := o.response != nil && o.response.failure.Finished()
	mayRepeat := b.rule.Retry.Attempts != 1 && !finished
	if o.shared && o.kind == permanent && mayRepeat {
		// There is no time limit, because held-back events would be redelivered as a batch and fail again.
		b.deliverInTurn(ctx, slices.Collect(slices.Chunk(indexes, 1)), math.MaxInt64)
		return
	}
	for _, i := range indexes {
		b.outcomes[i] = o
	}
	if o.kind == succeeded && b.rule.Partial {
		b.applyPartial(indexes, o)
	}
}

// keySet holds the keys whose later messages must wait. The empty key maps to false, because messages
// without a key never wait, but it still counts in the set's length.
type keySet map[string]bool

func (s keySet) add(key string) { s[key] = key != "" }

// holdBack holds back those of the given tasks that follow an unfinished one with the same
// key, and returns the rest.
func (b *batch) holdBack(indexes []int) (rest []int) {
	if len(indexes) == len(b.tasks) {
		return indexes
	}
	waiting := keySet{}
	for i, t := range b.tasks {
		_, given := slices.BinarySearch(indexes, i)
		switch key := t.GetMessage().GetKey(); {
		case given && waiting[key]:
			b.outcomes[i] = outcome{kind: heldBack}
		case given:
			rest = append(rest, i)
		case b.unfinished(i):
			waiting.add(key)
		}
	}
	return rest
}

// cannotEncode reports whether a task cannot be encoded. If so, it fails that task,
// which spares the rest of the batch.
func (b *batch) cannotEncode(i int) bool {
	_, err := b.request(i)
	if err != nil {
		b.outcomes[i] = encodeFailed(err)
	}
	return err != nil
}

func encodeFailed(err error) outcome {
	return outcome{kind: permanent, reason: fmt.Sprintf("encode the function's input: %v", err)}
}

// applyPartial fails the messages listed in a partial batch response, and holds back
// later ones with the same key. If the list is malformed, it fails all of them,
// because a message acknowledged by mistake is lost.
func (b *batch) applyPartial(indexes []int, o outcome) {
	if !bytes.Contains(o.response.body, []byte("batchItemFailures")) {
		return
	}
	ids := make([]string, len(indexes))
	for i, at := range indexes {
		ids[i] = b.tasks[at].GetMessage().GetId()
		if b.rule.Identify != nil {
			ids[i] = b.rule.Identify(b.tasks[at].Delivery)
		}
	}
	named, err := format.ParseFailures(o.response.body, ids)
	bad := outcome{kind: failed, reason: "the function listed it in batchItemFailures", response: o.response, node: o.response.node}
	if err != nil {
		named = ids
		bad.reason = err.Error()
	}
	delays := format.ParseRetryDelays(o.response.body)
	waiting := keySet{}
	for i, at := range indexes {
		key := b.tasks[at].GetMessage().GetKey()
		// Kinesis and DynamoDB handlers stop at their first failure and list only that.
		handlerStopped := b.rule.Identify != nil && len(waiting) > 0
		switch {
		case err == nil && (waiting[key] || handlerStopped):
			b.outcomes[at] = outcome{kind: heldBack}
		case slices.Contains(named, ids[i]):
			bad.after, bad.exactly = delays[ids[i]]
			b.outcomes[at] = bad
			waiting.add(key)
		}
	}
}
