package expression

import (
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// Operator is an operator or a function, spelled as in an expression.
type Operator string

// The operators that a key condition allows.
const (
	Equal          Operator = "="
	Less           Operator = "<"
	LessOrEqual    Operator = "<="
	Greater        Operator = ">"
	GreaterOrEqual Operator = ">="
	Between        Operator = "BETWEEN"
	BeginsWith     Operator = "begins_with"
)

// The other operators of conditions.
const (
	opNotEqual  Operator = "<>"
	opIn        Operator = "IN"
	opAnd       Operator = "AND"
	opOr        Operator = "OR"
	opNot       Operator = "NOT"
	opExists    Operator = "attribute_exists"
	opNotExists Operator = "attribute_not_exists"
	opHasType   Operator = "attribute_type"
	opContains  Operator = "contains"
	opSize      Operator = "size"
)

// The operators of updates.
const (
	opPlus        Operator = "+"
	opMinus       Operator = "-"
	opIfNotExists Operator = "if_not_exists"
	opListAppend  Operator = "list_append"
)

// term is a node of a syntax tree. It is a path, a constant, or an operator with its operands.
type term struct {
	path     path
	constant attribute.Value
	operator Operator
	operands []*term
}

// signature describes a function.
type signature struct {
	operands  int
	forUpdate bool // whether it belongs in updates, and not in conditions
}

func signatureOf(function Operator) (s signature, ok bool) {
	switch function {
	case opExists, opNotExists, opSize:
		return signature{operands: 1}, true
	case opHasType, BeginsWith, opContains:
		return signature{operands: 2}, true
	case opIfNotExists, opListAppend:
		return signature{operands: 2, forUpdate: true}, true
	}
	return signature{}, false
}

// appendPaths appends every path that the term reads.
func (t *term) appendPaths(paths []path) []path {
	if t.path != nil {
		return append(paths, t.path)
	}
	for _, operand := range t.operands {
		paths = operand.appendPaths(paths)
	}
	return paths
}

// knownType returns the type of the term's value, or "" if that depends on the item.
func (t *term) knownType() attribute.Type {
	switch {
	case t.constant != nil:
		return t.constant.Type()
	case t.operator == opSize:
		return attribute.TypeNumber
	case t.operator == opListAppend:
		return attribute.TypeList
	}
	return ""
}

// operand reads a path, a constant or a call, which may be in parentheses. It passes each call to check.
func (r *reader) operand(check func(call *term)) *term {
	nested := func() *term { return r.operand(check) }
	switch {
	case r.sees("("):
		return r.group(nested)
	case r.peek().kind == tokenValue:
		return &term{constant: r.constant()}
	case r.seesCall():
		function := Operator(r.next().text)
		call := r.operation(function, r.arguments(nested)...)
		check(call)
		return call
	}
	return &term{path: r.path()}
}

func (r *reader) seesCall() bool {
	return r.peek().kind == tokenWord && r.at(r.position+1).is("(") && !r.seesKeyword()
}

func (r *reader) arguments(read func() *term) []*term {
	var arguments []*term
	r.expect("(")
	r.list(func() { arguments = append(arguments, read()) })
	r.expect(")")
	return arguments
}

func (r *reader) constant() attribute.Value {
	if r.peek().kind != tokenValue {
		r.unexpected()
		return nil
	}
	placeholder := r.next().text
	v, ok := r.request.values[placeholder]
	if !ok {
		r.reject("An expression attribute value used in expression is not defined; attribute value: %s", attribute.Excerpt(placeholder))
	}
	r.request.used[placeholder] = true
	return v
}

// operation returns a term, and counts it towards the limit on operators.
func (r *reader) operation(operator Operator, operands ...*term) *term {
	r.operators++
	if r.operators > maxOperators {
		r.reject("The expression contains too many operators; operator count: %d", r.operators)
	}
	return &term{operator: operator, operands: operands}
}

// checkSignature reports whether the call has a function of this grammar and the right number of operands.
func (r *reader) checkSignature(call *term, inUpdate bool) bool {
	s, ok := signatureOf(call.operator)
	switch {
	case !ok:
		r.reject("Invalid function name; function: %s", attribute.Excerpt(string(call.operator)))
	case inUpdate && !s.forUpdate:
		r.reject("The function is not allowed in an update expression; function: %s", call.operator)
	case !inUpdate && s.forUpdate:
		r.reject("The function is not allowed in a condition expression; function: %s", call.operator)
	case len(call.operands) != s.operands:
		r.reject("Incorrect number of operands for operator or function; operator or function: %s, number of operands: %d",
			call.operator, len(call.operands))
	default:
		return true
	}
	return false
}

// requirePath rejects a call whose first operand is not a path.
func (r *reader) requirePath(call *term) {
	if call.operands[0].path == nil {
		r.reject("Operator or function requires a document path; operator or function: %s", call.operator)
	}
}

// requireTypes rejects an operand that is known to have none of the allowed types.
func (r *reader) requireTypes(t *term, allowed ...attribute.Type) {
	for _, operand := range t.operands {
		known := operand.knownType()
		if known != "" && !slices.Contains(allowed, known) {
			r.rejectType(t.operator, known)
		}
	}
}

func (r *reader) rejectType(operator Operator, found attribute.Type) {
	r.reject("Incorrect operand type for operator or function; operator or function: %s, operand type: %s", operator, found)
}
