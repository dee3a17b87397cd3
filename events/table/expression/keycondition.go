package expression

import (
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

const invalidKeyTest = "Invalid condition in KeyConditionExpression: "

// KeyCondition has one or two tests on different attributes, in the order of the text.
// The caller matches them with the key schema.
type KeyCondition []KeyTest

// KeyTest compares a top-level attribute, on the left of the operator, with constants.
type KeyTest struct {
	Attribute string
	Operator  Operator
	// Values has the lower and the upper bound for [Between], and otherwise one value.
	// With [Equal] it can have any type, so the caller must compare it with the key's.
	Values []attribute.Value
}

// KeyCondition parses a KeyConditionExpression. It turns ":v < a" into "a > :v".
func (p *Parser) KeyCondition(text string) (KeyCondition, error) {
	root, err := p.parseCondition("KeyConditionExpression", text)
	if err != nil {
		return nil, err
	}
	var tests KeyCondition
	for _, predicate := range appendConjuncts(nil, root) {
		test, err := newKeyTest(predicate)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(tests, func(earlier KeyTest) bool { return earlier.Attribute == test.Attribute }) {
			return nil, attribute.Errorf("KeyConditionExpressions must only contain one condition per key")
		}
		tests = append(tests, test)
	}
	if len(tests) > 2 {
		return nil, attribute.Errorf("Conditions can be of length 1 or 2 only")
	}
	return tests, nil
}

// appendConjuncts appends the terms that AND joins in t.
func appendConjuncts(terms []*term, t *term) []*term {
	if t.operator != opAnd {
		return append(terms, t)
	}
	terms = appendConjuncts(terms, t.operands[0])
	return appendConjuncts(terms, t.operands[1])
}

func newKeyTest(t *term) (KeyTest, error) {
	switch t.operator {
	case Equal, Less, LessOrEqual, Greater, GreaterOrEqual:
	case Between, BeginsWith:
		if t.operands[0].constant != nil {
			return KeyTest{}, attribute.Errorf(invalidKeyTest+"%s operator must have the key attribute as its first operand", t.operator)
		}
	default:
		return KeyTest{}, attribute.Errorf("Invalid operator used in KeyConditionExpression: %s", t.operator)
	}
	test := KeyTest{Operator: t.operator}
	for _, operand := range t.operands {
		switch {
		case operand.operator != "":
			return KeyTest{}, attribute.Errorf("KeyConditionExpressions cannot contain nested operations")
		case operand.constant != nil:
			test.Values = append(test.Values, operand.constant)
		case test.Attribute != "":
			return KeyTest{}, attribute.Errorf(invalidKeyTest + "Multiple attribute names used in one condition")
		case len(operand.path) > 1:
			return KeyTest{}, attribute.Errorf("KeyConditionExpressions cannot have conditions on nested attributes")
		default:
			test.Attribute = operand.path[0].name
		}
	}
	if test.Attribute == "" {
		return KeyTest{}, attribute.Errorf(invalidKeyTest + "No key attribute specified")
	}
	if t.operands[0].constant != nil {
		test.Operator = mirrored(test.Operator)
	}
	return test, nil
}

// mirrored returns the comparator that means the same when the operands change sides.
func mirrored(comparator Operator) Operator {
	switch comparator {
	case Less:
		return Greater
	case LessOrEqual:
		return GreaterOrEqual
	case Greater:
		return Less
	case GreaterOrEqual:
		return LessOrEqual
	}
	return comparator
}
