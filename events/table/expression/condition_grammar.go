package expression

import (
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// parseCondition reads this grammar:
//
//	condition   = conjunction { OR conjunction }
//	conjunction = negation { AND negation }
//	negation    = NOT negation | "(" condition ")" | predicate
//	predicate   = operand comparator operand
//	            | operand BETWEEN operand AND operand
//	            | operand IN "(" operand { "," operand } ")"
//	            | call
func (p *Parser) parseCondition(parameter, text string) (*term, error) {
	r, err := p.newReader(parameter, text, "AND", "OR", "NOT", "BETWEEN", "IN")
	if err != nil {
		return nil, err
	}
	root := r.condition()
	if err := r.finish(); err != nil {
		return nil, err
	}
	return root, nil
}

func (r *reader) condition() *term { return r.chain(opOr, r.conjunction) }

func (r *reader) conjunction() *term { return r.chain(opAnd, r.negation) }

func (r *reader) chain(operator Operator, read func() *term) *term {
	left := read()
	for r.sees(string(operator)) {
		r.next()
		left = r.operation(operator, left, read())
	}
	return left
}

func (r *reader) negation() *term {
	if r.sees("NOT") {
		r.next()
		return r.operation(opNot, r.negation())
	}
	// In "(a) = b" the parentheses hold an operand, and not a condition.
	if r.sees("(") && comparisonOf(r.afterGroup()) == "" {
		return r.group(r.condition)
	}
	return r.predicate()
}

// comparisonOf returns the comparator, BETWEEN or IN that t spells, or "".
func comparisonOf(t token) Operator {
	for _, operator := range []Operator{Equal, opNotEqual, Less, LessOrEqual, Greater, GreaterOrEqual, Between, opIn} {
		if t.is(string(operator)) {
			return operator
		}
	}
	return ""
}

func (r *reader) predicate() *term {
	first := r.conditionOperand()
	operator := comparisonOf(r.peek())
	if operator == "" {
		switch first.operator {
		case "":
			r.unexpected()
		case opSize:
			r.rejectUse(first)
		}
		return first
	}
	r.next()
	operands := []*term{first}
	switch operator {
	case opIn:
		operands = append(operands, r.arguments(r.conditionOperand)...)
	case Between:
		operands = append(operands, r.conditionOperand())
		r.expect("AND")
		operands = append(operands, r.conditionOperand())
	default:
		operands = append(operands, r.conditionOperand())
	}
	comparison := r.operation(operator, operands...)
	r.checkComparison(comparison)
	return comparison
}

func (r *reader) conditionOperand() *term { return r.operand(r.checkConditionCall) }

func (r *reader) checkComparison(t *term) {
	r.checkOperands(t)
	switch t.operator {
	case opIn:
		if choices := len(t.operands) - 1; choices > maxInOperands {
			r.reject("The IN operator is provided with too many operands; number of operands: %d", choices)
		}
	case Less, LessOrEqual, Greater, GreaterOrEqual:
		r.requireTypes(t, attribute.TypeString, attribute.TypeNumber, attribute.TypeBinary)
	case Between:
		r.requireTypes(t, attribute.TypeString, attribute.TypeNumber, attribute.TypeBinary)
		r.checkBounds(t.operands[1].constant, t.operands[2].constant)
	}
}

func (r *reader) checkConditionCall(call *term) {
	if !r.checkSignature(call, false) {
		return
	}
	r.checkOperands(call)
	switch call.operator {
	case opExists, opNotExists:
		r.requirePath(call)
	case BeginsWith:
		r.requireTypes(call, attribute.TypeString, attribute.TypeBinary)
	case opHasType:
		r.checkTypeName(call.operands[1])
	case opSize:
		r.requireTypes(call, attribute.TypeString, attribute.TypeBinary, attribute.TypeList, attribute.TypeMap,
			attribute.TypeStringSet, attribute.TypeNumberSet, attribute.TypeBinarySet)
	}
}

// checkOperands applies the rules that comparisons and functions share.
func (r *reader) checkOperands(t *term) {
	for _, operand := range t.operands {
		if operand.operator != "" && operand.operator != opSize {
			r.rejectUse(operand)
		}
	}
	first := t.operands[0].path
	for _, other := range t.operands[1:] {
		if first != nil && slices.Equal(first, other.path) {
			r.reject("The first operand must be distinct from the remaining operands for this operator or function; operator: %s, first operand: %s",
				t.operator, first)
		}
	}
}

func (r *reader) rejectUse(call *term) {
	r.reject("The function is not allowed to be used this way in an expression; function: %s", call.operator)
}

func (r *reader) checkTypeName(operand *term) {
	name, ok := operand.constant.(attribute.String)
	switch {
	case operand.knownType() == "":
		r.rejectType(opHasType, "{NS,SS,L,BS,N,M,B,BOOL,NULL,S}")
	case !ok:
		r.rejectType(opHasType, operand.knownType())
	case !attribute.Type(name).Valid():
		r.reject("Invalid attribute type name found; type: %s, valid types: {B,NULL,SS,BOOL,L,BS,N,NS,S,M}", attribute.Excerpt(string(name)))
	}
}

// checkBounds takes nil for a bound that is not a constant.
func (r *reader) checkBounds(lower, upper attribute.Value) {
	if lower == nil || upper == nil {
		return
	}
	const bounds = "lower bound operand: AttributeValue: %s, upper bound operand: AttributeValue: %s"
	order, ok := attribute.Compare(lower, upper)
	switch {
	case !ok:
		r.reject("The BETWEEN operator requires same data type for lower and upper bounds; "+bounds, quoted{lower}, quoted{upper})
	case order > 0:
		r.reject("The BETWEEN operator requires upper bound to be greater than or equal to lower bound; "+bounds, quoted{lower}, quoted{upper})
	}
}

// quoted prints a request's string, number or binary for an error message, as in {N:1}.
type quoted struct{ value attribute.Value }

func (q quoted) String() string {
	var text string
	switch v := q.value.(type) {
	case attribute.String:
		text = string(v)
	case attribute.Number:
		text = v.String()
	case attribute.Binary:
		text = base64.StdEncoding.EncodeToString([]byte(v))
	}
	return fmt.Sprintf("{%s:%s}", q.value.Type(), attribute.Excerpt(text))
}
