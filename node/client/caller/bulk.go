package caller

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// Submission is one of the calls of [Function.SubmitAll].
type Submission[In any] struct {
	Input   In
	Options []Option
}

// encoded is a call whose options are valid.
type encoded struct {
	input []byte
	options
}

// size returns about what the call takes in a request's transaction.
func (e *encoded) size() int {
	const fields = 512
	return fields + len(e.input) + len(e.key) + len(e.async.Key) + len(e.async.OrderKey) + len(e.async.Group) + len(e.async.Unique) + len(e.async.After)
}

// SubmitAll is like Submit for many calls, which it stores in their order and with few requests. opts apply to all calls,
// and those of a call override them. If an input or an option is invalid, it stores nothing.
//
// It returns a receipt for each call. An empty one belongs to a call that the cluster has refused, or has not
// confirmed, and the error says why. A refused call does not stop the others.
func (f *Function[In, Out]) SubmitAll(ctx context.Context, calls []Submission[In], opts ...Option) ([]Receipt, error) {
	receipts := make([]Receipt, len(calls))
	all := make([]encoded, len(calls))
	for i, call := range calls {
		input, contentType, err := encodeValue(call.Input)
		all[i] = encoded{input, optionsOf(opts, call.Options)}
		all[i].contentType = contentType
		if all[i].retryID != "" {
			err = errRetryID
		}
		if err = errors.Join(err, all[i].validate()); err != nil {
			return receipts, f.wrap("submit", fmt.Errorf("call %d: %w", i, err))
		}
	}
	var errs []error
	for first := 0; first < len(all); {
		end := first + nextRequest(all[first:])
		refused, err := f.backend.submitAll(ctx, all[first:end], receipts[first:end])
		for i, why := range refused {
			if why != nil {
				errs = append(errs, fmt.Errorf("call %d: %w", first+i, why))
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("calls %d to %d: %w", first, len(all)-1, err))
			break
		}
		first = end
	}
	return receipts, f.wrap("submit", errors.Join(errs...))
}

// nextRequest returns how many of the first calls share a request. A large one is alone.
func nextRequest(calls []encoded) int {
	bytes := 0
	for n := range calls {
		bytes += calls[n].size()
		if n == wire.MaxSubmissions || bytes > wire.MaxSubmittedBytes || len(calls[n].input) > wire.MaxSubmittedBody {
			return max(n, 1)
		}
	}
	return len(calls)
}

func (r *remote) submitAll(ctx context.Context, calls []encoded, receipts []Receipt) (refused []error, err error) {
	if len(calls[0].input) > wire.MaxSubmittedBody {
		receipts[0], err = r.submitAlone(ctx, ulid.Make().String(), calls[0])
		if errors.Is(err, ErrInvalid) {
			return []error{err}, nil
		}
		return nil, err
	}
	return r.submitTogether(ctx, newIDs(len(calls)), calls, receipts)
}

// newIDs returns ULIDs that sort in their order, and differ only in their last two characters.
func newIDs(count int) []string {
	// Unlike those of ulid.Make, the IDs of one millisecond do not follow each other, so no other request has this prefix.
	prefix := keyOf(ulid.MustNew(ulid.Now(), rand.Reader).String())
	ids := make([]string, count)
	for i := range ids {
		ids[i] = prefix + string([]byte{ulid.Encoding[i/32], ulid.Encoding[i%32]})
	}
	return ids
}

// keyOf returns the key of the request that has a call with this ID.
func keyOf(id string) string { return id[:len(id)-2] }

// submitTogether stores calls with one request.
func (r *remote) submitTogether(ctx context.Context, ids []string, calls []encoded, receipts []Receipt) (refused []error, err error) {
	in := wire.Submissions{Key: keyOf(ids[0]), Qualifier: r.qualifier, Calls: make([]wire.Submission, len(calls))}
	for i := range calls {
		call := &calls[i]
		in.Calls[i] = wire.Submission{
			ID: ids[i], ContentType: call.contentType, Body: call.input, RoutingKey: call.key, CallOptions: call.async.CallOptions(),
		}
	}
	out, err := r.api.SubmitPacked(ctx, r.app, r.function, in)
	if err != nil {
		return nil, translate(err)
	}
	return readReceipts(in, out, receipts), nil
}

// readReceipts sets the receipts of a request's calls. refused is nil, or has the reason for refusing each.
func readReceipts(in wire.Submissions, out *wire.Submitted, receipts []Receipt) (refused []error) {
	for i := range in.Calls {
		receipts[i] = Receipt{ID: in.Calls[i].ID}
		if name := out.Executions[in.Calls[i].ID]; name != "" {
			receipts[i] = Receipt{Execution: name}
		}
	}
	if len(out.Duplicates)+len(out.Refused) == 0 {
		return nil
	}
	places := make(map[string]int, len(in.Calls))
	for i := range in.Calls {
		places[in.Calls[i].ID] = i
	}
	for _, d := range out.Duplicates {
		receipts[places[d.ID]] = Receipt{ID: d.Original, Duplicate: true}
	}
	refused = make([]error, len(in.Calls))
	for _, call := range out.Refused {
		receipts[places[call.ID]] = Receipt{}
		refused[places[call.ID]] = &client.Error{Problem: wire.Problem{
			Code: cmp.Or(call.Code, wire.CodeBadRequest), Detail: call.Reason, RequestID: call.ID, Resend: wire.ResendNo,
		}}
	}
	return refused
}
