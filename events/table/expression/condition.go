package expression

import (
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/covey-dev/covey/events/table/attribute"
)

// Condition is a parsed ConditionExpression or FilterExpression. A nil Condition matches everything.
type Condition struct {
	root *term
}

// maxOperandBytes bounds [Condition.OperandBytes]. DynamoDB has this limit for a request's values,
// but counts each of them once.
const maxOperandBytes = 2 << 20

// Condition parses text. Error messages name the parameter, which is "ConditionExpression" or
// "FilterExpression".
func (p *Parser) Condition(parameter, text string) (*Condition, error) {
	root, err := p.parseCondition(parameter, text)
	if err != nil {
		return nil, err
	}
	c := &Condition{root: root}
	if c.OperandBytes() > maxOperandBytes {
		return nil, attribute.Errorf("Invalid %s: Its values have more than %d MiB, counting each use", parameter, maxOperandBytes>>20)
	}
	return c, nil
}

// OperandBytes returns the size of the request's values in the condition, counting each use.
// Evaluating it may read that much, however small the item is.
func (c *Condition) OperandBytes() int {
	if c == nil {
		return 0
	}
	return c.root.constantBytes()
}

func (t *term) constantBytes() (size int) {
	if t.constant != nil {
		return t.constant.Size()
	}
	for _, operand := range t.operands {
		size += operand.constantBytes()
		if size > maxOperandBytes {
			break // measuring takes time too
		}
	}
	return size
}

// Matches evaluates the condition. A nil item has no attributes. A comparison with an absent
// attribute or with a value of another type is false, except that <> is then true.
func (c *Condition) Matches(item attribute.Item) bool {
	return c == nil || c.root.holds(item)
}

// Attributes returns the sorted names of the top-level attributes that the condition reads.
func (c *Condition) Attributes() []string {
	if c == nil {
		return nil
	}
	return attributeNames(c.root.appendPaths(nil))
}

// holds evaluates a term that is true or false.
func (t *term) holds(item attribute.Item) bool {
	switch t.operator {
	case opAnd:
		return t.operands[0].holds(item) && t.operands[1].holds(item)
	case opOr:
		return t.operands[0].holds(item) || t.operands[1].holds(item)
	case opNot:
		return !t.operands[0].holds(item)
	}
	first := t.operands[0].valueIn(item)
	if first == nil {
		return t.operator == opNotExists || t.operator == opNotEqual
	}
	switch t.operator {
	case opExists:
		return true
	case opNotExists:
		return false
	case opIn:
		return slices.ContainsFunc(t.operands[1:], func(choice *term) bool {
			return attribute.Equal(first, choice.valueIn(item))
		})
	case Between:
		lower := t.operands[1].valueIn(item)
		upper := t.operands[2].valueIn(item)
		return relates(first, GreaterOrEqual, lower) && relates(first, LessOrEqual, upper)
	}
	return relates(first, t.operator, t.operands[1].valueIn(item))
}

// valueIn evaluates a path, a constant or a call of size. It returns nil if there is no value.
func (t *term) valueIn(item attribute.Item) attribute.Value {
	switch {
	case t.path != nil:
		return t.path.in(item)
	case t.operator == opSize:
		length, ok := lengthOf(t.operands[0].valueIn(item))
		if !ok {
			return nil
		}
		return attribute.NumberFromInt(int64(length))
	}
	return t.constant
}

// relates applies an operator with two operands, of which only b may be nil.
func relates(a attribute.Value, operator Operator, b attribute.Value) bool {
	switch operator {
	case Equal:
		return attribute.Equal(a, b)
	case opNotEqual:
		return !attribute.Equal(a, b)
	case BeginsWith:
		whole, prefix, ok := bytesOfBoth(a, b)
		return ok && strings.HasPrefix(whole, prefix)
	case opContains:
		return contains(a, b)
	case opHasType:
		return attribute.Equal(attribute.String(a.Type()), b)
	}
	order, ok := attribute.Compare(a, b)
	switch {
	case !ok:
		return false
	case order < 0:
		return operator == Less || operator == LessOrEqual
	case order > 0:
		return operator == Greater || operator == GreaterOrEqual
	}
	return operator == LessOrEqual || operator == GreaterOrEqual
}

// bytesOfBoth returns the content of two strings or of two binaries.
func bytesOfBoth(a, b attribute.Value) (first, second string, ok bool) {
	switch a := a.(type) {
	case attribute.String:
		b, ok := b.(attribute.String)
		return string(a), string(b), ok
	case attribute.Binary:
		b, ok := b.(attribute.Binary)
		return string(a), string(b), ok
	}
	return "", "", false
}

func contains(container, part attribute.Value) bool {
	switch container := container.(type) {
	case attribute.List:
		return slices.ContainsFunc(container, func(element attribute.Value) bool {
			return attribute.Equal(element, part)
		})
	case attribute.StringSet:
		return hasElement(container, part)
	case attribute.NumberSet:
		return hasElement(container, part)
	case attribute.BinarySet:
		return hasElement(container, part)
	}
	whole, piece, ok := bytesOfBoth(container, part)
	return ok && strings.Contains(whole, piece)
}

func hasElement[E comparable](set []E, v attribute.Value) bool {
	element, ok := v.(E)
	return ok && slices.Contains(set, element)
}

// lengthOf implements the function size.
func lengthOf(v attribute.Value) (length int, ok bool) {
	switch v := v.(type) {
	case attribute.String:
		// DynamoDB counts UTF-16 code units here, although it counts bytes towards its limits.
		for _, r := range v {
			length += utf16.RuneLen(r)
		}
		return length, true
	case attribute.Binary:
		return len(v), true
	case attribute.List:
		return len(v), true
	case attribute.Map:
		return len(v), true
	case attribute.StringSet:
		return len(v), true
	case attribute.NumberSet:
		return len(v), true
	case attribute.BinarySet:
		return len(v), true
	}
	return 0, false
}
