package expression

import (
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// The ways in which an update can fail on an item. None says what the item holds.
const (
	missingOperand = "The provided expression refers to an attribute that does not exist in the item"
	wrongType      = "An operand in the update expression has an incorrect data type"
	missingParent  = "The document path provided in the update expression is invalid for update"
	tooLarge       = "Item size to update has exceeded the maximum allowed size"
)

// Update is a parsed UpdateExpression. A nil Update changes nothing.
type Update struct {
	actions []action
	targets *tree // its positions are indexes of actions
}

// action changes the value at one path.
type action struct {
	clause string
	target path

	source   *term           // for SET
	operand  attribute.Value // for ADD and DELETE
	elements setIndex        // of operand, if that is a set
}

// Apply returns the updated item, which is within the limits of [attribute.Item.CheckLimits].
// All operands and list indexes refer to old. For a new item, old holds only the key.
//
// The caller must refuse an update whose [Update.Targets] include a key attribute.
func (u *Update) Apply(old attribute.Item) (attribute.Item, error) {
	if u == nil {
		return old, nil
	}
	e := evaluation{old: old, room: attribute.MaxItemBytes}
	values := make([]attribute.Value, len(u.actions))
	for i, a := range u.actions {
		v, err := e.result(a)
		if err != nil {
			return nil, err
		}
		values[i] = v
	}
	members, ok := u.targets.replaceMembers(attribute.Map(old), values)
	if !ok {
		return nil, attribute.Errorf(missingParent)
	}
	updated := attribute.Item(members)
	if updated.Size() > attribute.MaxItemBytes {
		return nil, attribute.Errorf(tooLarge)
	}
	if err := updated.CheckLimits(); err != nil {
		return nil, err
	}
	return updated, nil
}

// OnlyRemoves reports whether the update has actions, and all of them are REMOVE or DELETE.
func (u *Update) OnlyRemoves() bool {
	return u != nil && !slices.ContainsFunc(u.actions, func(a action) bool { return a.clause == clauseSet || a.clause == clauseAdd })
}

// Targets returns the sorted names of the top-level attributes that the update changes.
func (u *Update) Targets() []string {
	if u == nil {
		return nil
	}
	return u.targets.names()
}

// Reads returns the sorted names of the top-level attributes on the right-hand sides of SET.
// It does not count the targets of ADD and DELETE.
func (u *Update) Reads() []string {
	if u == nil {
		return nil
	}
	var paths []path
	for _, a := range u.actions {
		if a.source != nil {
			paths = a.source.appendPaths(paths)
		}
	}
	return attributeNames(paths)
}

// UpdatedOld returns the parts of old at the update's targets, for ReturnValues UPDATED_OLD.
// It returns nil if there are none.
func (u *Update) UpdatedOld(old attribute.Item) attribute.Item { return u.atTargets(old) }

// UpdatedNew returns the parts of updated at the update's targets, for ReturnValues UPDATED_NEW.
// It returns nil if there are none. The index of a removed element selects its successor.
func (u *Update) UpdatedNew(updated attribute.Item) attribute.Item { return u.atTargets(updated) }

func (u *Update) atTargets(item attribute.Item) attribute.Item {
	if u == nil {
		return nil
	}
	return u.targets.projectItem(item)
}

// evaluation computes the values that one update writes.
type evaluation struct {
	old attribute.Item
	// room is the bytes that the remaining values may take. Targets never overlap, so all values
	// end up in the item. Counting them early stops a short expression from building gigabytes.
	room int
}

// result returns the new value of the action's target, or nil to remove it.
func (e *evaluation) result(a action) (attribute.Value, error) {
	switch a.clause {
	case clauseSet:
		return e.value(a.source)
	case clauseRemove:
		return nil, nil
	}
	stored := a.target.in(e.old)
	if stored != nil && stored.Type() != a.operand.Type() {
		return nil, attribute.Errorf(wrongType)
	}
	if a.clause == clauseDelete {
		return editSet(stored, a.elements, nil), nil
	}
	if stored == nil {
		return a.operand, e.reserve(a.operand.Size())
	}
	if number, ok := stored.(attribute.Number); ok {
		return number.Add(a.operand.(attribute.Number))
	}
	// The union is at least as large as the operand.
	if err := e.reserve(a.operand.Size()); err != nil {
		return nil, err
	}
	return editSet(stored, a.elements, a.operand), nil
}

func (e *evaluation) value(t *term) (attribute.Value, error) {
	t = e.choose(t)
	switch t.operator {
	case opPlus, opMinus:
		return e.arithmetic(t)
	case opListAppend:
		return e.appendElements(attribute.List{}, t)
	}
	v := t.valueIn(e.old)
	if v == nil {
		return nil, attribute.Errorf(missingOperand)
	}
	return v, e.reserve(v.Size())
}

// choose returns the operand that if_not_exists selects, and any other term as it is.
func (e *evaluation) choose(t *term) *term {
	for t.operator == opIfNotExists {
		if t.operands[0].valueIn(e.old) != nil {
			return t.operands[0]
		}
		t = t.operands[1]
	}
	return t
}

func (e *evaluation) arithmetic(t *term) (attribute.Value, error) {
	left, err := operandOfType[attribute.Number](e.choose(t.operands[0]), e.old)
	if err != nil {
		return nil, err
	}
	right, err := operandOfType[attribute.Number](e.choose(t.operands[1]), e.old)
	if err != nil {
		return nil, err
	}
	if t.operator == opMinus {
		return left.Sub(right)
	}
	return left.Add(right)
}

// appendElements appends the elements of t to list. Nested calls of list_append all fill the same
// list, so they copy each element once.
func (e *evaluation) appendElements(list attribute.List, t *term) (attribute.List, error) {
	t = e.choose(t)
	if t.operator == opListAppend {
		list, err := e.appendElements(list, t.operands[0])
		if err != nil {
			return nil, err
		}
		return e.appendElements(list, t.operands[1])
	}
	elements, err := operandOfType[attribute.List](t, e.old)
	if err != nil {
		return nil, err
	}
	if err := e.reserve(elements.Size() - attribute.List{}.Size()); err != nil {
		return nil, err
	}
	return append(list, elements...), nil
}

func (e *evaluation) reserve(size int) error {
	if size > e.room {
		return attribute.Errorf(tooLarge)
	}
	e.room -= size
	return nil
}

// operandOfType returns the value of a path or a constant. Any other term has the wrong type.
func operandOfType[V attribute.Value](t *term, item attribute.Item) (V, error) {
	v := t.valueIn(item)
	typed, ok := v.(V)
	switch {
	case v == nil && t.path != nil:
		return typed, attribute.Errorf(missingOperand)
	case !ok:
		return typed, attribute.Errorf(wrongType)
	}
	return typed, nil
}
