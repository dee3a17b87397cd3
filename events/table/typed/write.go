package typed

import (
	"maps"
	"math"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// maxExpiredAge is DynamoDB's guard against an attribute that holds something other than seconds.
// An item whose date is further in the past never expires.
const maxExpiredAge = 5 * 365 * 24 * time.Hour

type action int

const (
	putItem action = iota + 1
	putPlainItem
	updateItem
	deleteItem
	checkItem
)

// Write is a change to one item, or a check of it. The methods of [Table] create it.
type Write struct {
	Ref
	// Condition, if set, must be true of the old item.
	Condition *expression.Condition
	// WantOld asks for Result.Old. Without it, a plain put or delete may need no read.
	WantOld bool

	action action
	item   attribute.Item
	update *expression.Update
}

// Result is the outcome of a [Write]. An absent item is nil.
type Result struct {
	Old, New attribute.Item
	// Err is ErrCondition, or an *attribute.Error if the write does not suit the old item.
	Err error
}

// Put returns a write that creates or replaces an item.
func (t *Table) Put(item attribute.Item) (Write, error) {
	if err := t.Key.checkItem(item); err != nil {
		return Write{}, err
	}
	if err := item.CheckLimits(); err != nil {
		return Write{}, err
	}
	if err := t.checkIndexKeys(nil, item); err != nil {
		return Write{}, err
	}
	ref, err := t.Ref(t.Key.Of(item))
	return Write{Ref: ref, action: putItem, item: item}, err
}

// Update returns a write that changes an item, or creates it. The update may be nil.
func (t *Table) Update(key attribute.Item, update *expression.Update) (Write, error) {
	ref, err := t.Ref(key)
	if err != nil {
		return Write{}, err
	}
	for _, name := range update.Targets() {
		if t.Key.Has(name) {
			return Write{}, invalid("Cannot update attribute %s. This attribute is part of the key", name)
		}
	}
	return Write{Ref: ref, action: updateItem, update: update}, nil
}

// Delete returns a write that removes an item, if there is one.
func (t *Table) Delete(key attribute.Item) (Write, error) {
	ref, err := t.Ref(key)
	return Write{Ref: ref, action: deleteItem}, err
}

// Check returns a write that changes nothing, for the sake of its condition.
func (t *Table) Check(key attribute.Item) (Write, error) {
	ref, err := t.Ref(key)
	return Write{Ref: ref, action: checkItem}, err
}

// readsOld reports whether the write depends on the old item.
func (w Write) readsOld() bool {
	replaces := w.action == putItem || w.action == deleteItem
	asked := w.Condition != nil || w.WantOld
	return !replaces || asked || len(w.Table.entries) > 0
}

// evaluate works out what the write makes of the old item.
func (w Write) evaluate(old attribute.Item) Result {
	if !w.Condition.Matches(old) {
		return Result{Old: old, Err: ErrCondition}
	}
	switch w.action {
	case putItem:
		return Result{Old: old, New: w.item, Err: w.Table.checkIndexKeys(nil, w.item)} // the table may have a new index
	case putPlainItem:
		item, err := keepTypes(old, w.item)
		if err == nil {
			err = w.Table.checkIndexKeys(nil, item)
		}
		return Result{Old: old, New: item, Err: err}
	case deleteItem:
		return Result{Old: old}
	case checkItem:
		return Result{Old: old, New: old}
	}
	base := old
	if base == nil {
		base = maps.Clone(w.Key)
	}
	updated, err := w.update.Apply(base)
	if err == nil && old == nil && w.update.OnlyRemoves() {
		return Result{} // as on AWS, although an empty update creates the item
	}
	if err == nil {
		err = updated.CheckLimits()
	}
	if err == nil {
		err = w.Table.checkIndexKeys(old, updated)
	}
	return Result{Old: old, New: updated, Err: err}
}

// checkIndexKeys refuses a new value that an index cannot hold. An old one may precede the index,
// which then leaves the item out.
func (t *Table) checkIndexKeys(old, item attribute.Item) error {
	for _, index := range t.Indexes {
		for position, a := range index.Key {
			v := item[a.Name]
			switch {
			case v == nil || attribute.Equal(v, old[a.Name]):
			case v.Type() != a.Type:
				return invalid("Type mismatch for Index Key %s Expected: %s Actual: %s IndexName: %s", a.Name, a.Type, v.Type(), index.Name)
			case v.Size() == 0:
				return attribute.Errorf("One or more parameter values are not valid. A value specified for a secondary index key is not supported. "+
					"The AttributeValue for a key attribute cannot contain an empty %s value. IndexName: %s, IndexKey: %s", typeNames()[a.Type], index.Name, a.Name)
			case v.Size() > maxKeyBytes(position):
				return invalid("Size limit exceeded for Index Key %s Max Size: %d bytes IndexName: %s", a.Name, maxKeyBytes(position), index.Name)
			}
		}
	}
	return nil
}

// change is an item before and after a write.
type change struct {
	key      string // as stored
	old, new attribute.Item
	// oldExpires means that the old item and its entries have a lifetime.
	oldExpires bool
}

// addChange adds to txn what stores a change, with the item's index entries and lifetime.
func (t *Table) addChange(txn *eventspb.Txn, c change, now time.Time) {
	ttlMs := t.lifetimeMs(c.new, now)
	if c.new == nil {
		txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: t.keyspace, Key: c.key, Emit: t.keyspace})
	} else {
		txn.Puts = append(txn.Puts, &eventspb.Put{
			Keyspace: t.keyspace, Key: c.key, Value: attribute.Marshal(c.new), TtlMs: ttlMs, Emit: t.keyspace, QuietIfSame: true,
		})
	}
	sameLifetime := !c.oldExpires && ttlMs == 0
	for _, index := range t.entries {
		before, after := index.keyOf(c.old, c.key), index.keyOf(c.new, c.key)
		if before != "" && before != after {
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: t.keyspace, Key: before})
		}
		inPlace := before == after && sameLifetime && !index.building
		if after != "" && !inPlace {
			txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: t.keyspace, Key: after, Value: []byte(c.key), TtlMs: ttlMs, Auxiliary: true})
		}
	}
}

// lifetimeMs returns the time until an item expires, or 0 if it never does.
func (t *Table) lifetimeMs(item attribute.Item, now time.Time) int64 {
	date, ok := item[t.Expires].(attribute.Number)
	if t.Expires == "" || !ok {
		return 0
	}
	left := math.Ceil(date.Float64()*1000) - float64(now.UnixMilli())
	if left < -float64(maxExpiredAge.Milliseconds()) {
		return 0
	}
	return int64(min(max(left, 1), math.MaxInt64/2)) // the store caps it at a century
}
