package dynamodb

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

// DynamoDB's limits on a batch.
const (
	maxBatchGets     = 100
	maxBatchWrites   = 25
	maxBatchGetBytes = 16 << 20
)

// itemSet finds the requests that name an item twice.
type itemSet map[string]bool

// add reports whether the item is new.
func (s itemSet) add(ref typed.Ref) bool {
	id := ref.ID()
	seen := s[id]
	s[id] = true
	return !seen
}

func duplicateKeys() error { return attribute.Errorf("Provided list of item keys contains duplicates") }

type keysToGet struct {
	Keys           []attribute.Item
	ConsistentRead bool `json:",omitzero"`
	projected
}

type batchGetInput struct {
	RequestItems map[string]keysToGet
	metered
}

func (in batchGetInput) validate(v *violations) {
	v.count("requestItems", len(in.RequestItems), maxBatchGets)
	for name, keys := range in.RequestItems {
		v.table("requestItems", name)
		v.count("requestItems."+name+".member.keys", len(keys.Keys), maxBatchGets)
	}
	in.metered.validate(v)
}

type batchGetOutput struct {
	Responses        map[string][]attribute.Item
	UnprocessedKeys  map[string]keysToGet
	ConsumedCapacity []*consumedCapacity `json:",omitzero"`
}

// plannedGet is a read of one item among several.
type plannedGet struct {
	table      table
	ref        typed.Ref
	projection *expression.Projection
}

func refsOf(gets []plannedGet) []typed.Ref {
	refs := make([]typed.Ref, len(gets))
	for i, get := range gets {
		refs[i] = get.ref
	}
	return refs
}

func (s service) batchGetItem(ctx context.Context, r *aws.Request, in batchGetInput) (*batchGetOutput, error) {
	gets, err := s.planBatchGet(ctx, r, in)
	if err != nil {
		return nil, err
	}
	out := &batchGetOutput{Responses: map[string][]attribute.Item{}, UnprocessedKeys: map[string]keysToGet{}}
	for name := range in.RequestItems {
		out.Responses[name] = nil
	}
	m := in.meter()
	size := 0
	for len(gets) > 0 && size <= maxBatchGetBytes {
		items, err := s.tables.Get(ctx, refsOf(gets)...)
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			size += item.Size()
			if size > maxBatchGetBytes {
				break
			}
			t := gets[0].table
			m.read(t, nil, item.Size(), readCost(in.RequestItems[t.name].ConsistentRead))
			if item != nil {
				out.Responses[t.name] = append(out.Responses[t.name], gets[0].projection.Apply(item))
			}
			gets = gets[1:]
		}
	}
	for _, get := range gets {
		rest := in.RequestItems[get.table.name]
		rest.Keys = append(out.UnprocessedKeys[get.table.name].Keys, get.ref.Key)
		out.UnprocessedKeys[get.table.name] = rest
	}
	out.ConsumedCapacity = m.all()
	return out, nil
}

// planBatchGet checks and authorizes every key.
func (s service) planBatchGet(ctx context.Context, r *aws.Request, in batchGetInput) (gets []plannedGet, _ error) {
	total := 0
	for _, keys := range in.RequestItems {
		total += len(keys.Keys)
	}
	if total > maxBatchGets {
		return nil, attribute.Errorf("Too many items requested for the BatchGetItem call")
	}
	seen := itemSet{}
	for _, name := range slices.Sorted(maps.Keys(in.RequestItems)) {
		projection, err := in.RequestItems[name].parse()
		if err != nil {
			return nil, err
		}
		t, err := s.open(ctx, r, name)
		if err != nil {
			return nil, err
		}
		for _, key := range in.RequestItems[name].Keys {
			if err := t.may(permission.Get, key); err != nil {
				return nil, err
			}
			ref, err := t.Ref(key)
			if err != nil {
				return nil, err
			}
			if !seen.add(ref) {
				return nil, duplicateKeys()
			}
			gets = append(gets, plannedGet{t, ref, projection})
		}
	}
	return gets, nil
}

type writeRequest struct {
	PutRequest    *struct{ Item attribute.Item } `json:",omitzero"`
	DeleteRequest *struct{ Key attribute.Item }  `json:",omitzero"`
}

// write returns nil unless exactly one member is set.
func (in writeRequest) write() *write {
	switch {
	case (in.PutRequest == nil) == (in.DeleteRequest == nil):
		return nil
	case in.PutRequest != nil:
		return putAction{Item: in.PutRequest.Item}.write()
	}
	return keyAction{Key: in.DeleteRequest.Key}.write(permission.Delete)
}

type batchWriteInput struct {
	RequestItems map[string][]writeRequest
	meteredWrite
}

func (in batchWriteInput) validate(v *violations) {
	v.count("requestItems", len(in.RequestItems), maxBatchWrites)
	for name, requests := range in.RequestItems {
		v.table("requestItems", name)
		v.count("requestItems."+name, len(requests), maxBatchWrites)
	}
	in.meteredWrite.validate(v)
}

type batchWriteOutput struct {
	UnprocessedItems      map[string][]writeRequest
	ConsumedCapacity      []*consumedCapacity            `json:",omitzero"`
	ItemCollectionMetrics map[string][]collectionMetrics `json:",omitempty"`
}

// batchWriteItem writes nothing unless all requests are valid and allowed. If it is throttled after
// some writes, it returns the others as unprocessed.
func (s service) batchWriteItem(ctx context.Context, r *aws.Request, in batchWriteInput) (*batchWriteOutput, error) {
	tables, writes, err := s.planBatchWrite(ctx, r, in)
	if err != nil {
		return nil, err
	}
	out := &batchWriteOutput{UnprocessedItems: map[string][]writeRequest{}}
	if out.ItemCollectionMetrics, err = s.collections(ctx, in.meteredWrite, tables, writes); err != nil {
		return nil, err
	}
	m := in.meter()
	written := 0
	for first := 0; first < len(writes); {
		t := tables[first]
		requests := in.RequestItems[t.name]
		done, err := s.tables.WriteEach(ctx, writes[first:first+len(requests)], func(result typed.Result) { m.write(t, result, plainCost) })
		written += done
		if err != nil && (written == 0 || !errors.Is(err, errdefs.ErrOverloaded)) {
			return nil, err
		}
		if err != nil {
			out.UnprocessedItems[t.name] = requests[done:]
		}
		first += len(requests)
	}
	out.ConsumedCapacity = m.all()
	return out, nil
}

// planBatchWrite checks and authorizes every request. It returns them table by table, each with its table.
func (s service) planBatchWrite(ctx context.Context, r *aws.Request, in batchWriteInput) (tables []table, writes []typed.Write, _ error) {
	total := 0
	for _, requests := range in.RequestItems {
		total += len(requests)
	}
	if total > maxBatchWrites {
		return nil, nil, attribute.Errorf("Too many items requested for the BatchWriteItem call")
	}
	seen := itemSet{}
	for _, name := range slices.Sorted(maps.Keys(in.RequestItems)) {
		t, err := s.open(ctx, r, name)
		if err != nil {
			return nil, nil, err
		}
		for _, request := range in.RequestItems[name] {
			w := request.write()
			if w == nil {
				return nil, nil, attribute.Errorf("A write request must have exactly one of PutRequest and DeleteRequest")
			}
			if err := w.authorize(t, false); err != nil {
				return nil, nil, err
			}
			planned, err := w.on(t)
			if err != nil {
				return nil, nil, err
			}
			if !seen.add(planned.Ref) {
				return nil, nil, duplicateKeys()
			}
			planned.WantOld = in.meter() != nil
			tables = append(tables, t)
			writes = append(writes, planned)
		}
	}
	return tables, writes, nil
}
