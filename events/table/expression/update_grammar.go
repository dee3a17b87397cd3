package expression

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
)

// The keywords that start the clauses of an update.
const (
	clauseSet    = "SET"
	clauseRemove = "REMOVE"
	clauseAdd    = "ADD"
	clauseDelete = "DELETE"
)

// Update parses an UpdateExpression. Each clause may appear once, and targets must not overlap.
//
//	update = clause { clause }
//	clause = SET path "=" value { "," path "=" value }
//	       | REMOVE path { "," path }
//	       | ADD path constant { "," path constant }
//	       | DELETE path constant { "," path constant }
//	value  = "(" value ")" | operand [ ( "+" | "-" ) operand ]
func (p *Parser) Update(text string) (*Update, error) {
	r, err := p.newReader("UpdateExpression", text, clauseSet, clauseRemove, clauseAdd, clauseDelete)
	if err != nil {
		return nil, err
	}
	actions := r.clauses()
	targets := make([]path, len(actions))
	for i, a := range actions {
		targets[i] = a.target
	}
	merged := r.merge(targets)
	if err := r.finish(); err != nil {
		return nil, err
	}
	return &Update{actions: actions, targets: merged}, nil
}

func (r *reader) clauses() []action {
	if !r.seesKeyword() {
		r.unexpected()
	}
	var actions []action
	var seen []string
	// Hundreds of actions can name one large set, so they share its index.
	indexes := map[string]setIndex{}
	for r.seesKeyword() {
		clause := strings.ToUpper(r.next().text)
		if slices.Contains(seen, clause) {
			r.reject(`The "%s" section can only be used once in an update expression;`, clause)
		}
		seen = append(seen, clause)
		r.list(func() { actions = append(actions, r.action(clause, indexes)) })
	}
	return actions
}

// action adds the index of a set to indexes, under its placeholder.
func (r *reader) action(clause string, indexes map[string]setIndex) action {
	a := action{clause: clause, target: r.path()}
	switch clause {
	case clauseSet:
		r.expect("=")
		a.source = r.value()
	case clauseAdd, clauseDelete:
		placeholder := r.peek().text
		a.operand = r.constant()
		r.checkActionOperand(a)
		if indexes[placeholder] == nil {
			indexes[placeholder] = newSetIndex(a.operand)
		}
		a.elements = indexes[placeholder]
	}
	return a
}

func (r *reader) value() *term {
	// In "(a) + b" the parentheses hold only the first operand.
	if r.sees("(") && !isArithmetic(r.afterGroup()) {
		return r.group(r.value)
	}
	left := r.operand(r.checkUpdateCall)
	if !isArithmetic(r.peek()) {
		return left
	}
	operator := Operator(r.next().text)
	right := r.operand(r.checkUpdateCall)
	result := r.operation(operator, left, right)
	r.requireTypes(result, attribute.TypeNumber)
	return result
}

func isArithmetic(t token) bool { return t.is(string(opPlus)) || t.is(string(opMinus)) }

func (r *reader) checkUpdateCall(call *term) {
	if !r.checkSignature(call, true) {
		return
	}
	switch call.operator {
	case opIfNotExists:
		r.requirePath(call)
	case opListAppend:
		r.requireTypes(call, attribute.TypeList)
	}
}

// checkActionOperand allows sets, and for ADD also numbers. Only this message spells types out.
func (r *reader) checkActionOperand(a action) {
	var found string
	switch a.operand.(type) {
	case attribute.String:
		found = "STRING"
	case attribute.Binary:
		found = "BINARY"
	case attribute.Bool:
		found = "BOOLEAN"
	case attribute.Null:
		found = "NULL"
	case attribute.List:
		found = "LIST"
	case attribute.Map:
		found = "MAP"
	case attribute.Number:
		if a.clause == clauseDelete {
			found = "NUMBER"
		}
	}
	if found != "" {
		r.reject("Incorrect operand type for operator or function; operator: %s, operand type: %s", a.clause, found)
	}
}
