// Package expression parses and evaluates DynamoDB's expressions: conditions, key conditions,
// updates and projections. It is pure, and knows nothing about tables or key schemas.
//
// Every error is an [*attribute.Error] with DynamoDB's text. A message quotes only the request and
// never a stored item, because the caller may lack the permission to read it.
//
// Parsed expressions are immutable and safe for concurrent use. They never modify an item, but
// their results share values with it.
package expression

import (
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
)

// DynamoDB's limits on an expression.
const (
	maxExpressionBytes  = 4 << 10
	maxPlaceholderBytes = 255
	maxOperators        = 300
	maxInOperands       = 100
)

const (
	namesParameter  = "ExpressionAttributeNames"
	valuesParameter = "ExpressionAttributeValues"
)

// Parser parses the expressions of one request, which share their placeholders.
// Its methods refuse empty text. It is not safe for concurrent use.
type Parser struct {
	names  map[string]string
	values attribute.Item

	used   map[string]bool // placeholders of both kinds, which differ in their first character
	parsed bool            // whether the request has any expression
}

// NewParser checks a request's ExpressionAttributeNames and ExpressionAttributeValues.
// Pass nil for an absent parameter, because an empty one is an error.
func NewParser(names map[string]string, values attribute.Item) (*Parser, error) {
	if err := checkPlaceholders(namesParameter, "#", names); err != nil {
		return nil, err
	}
	if err := checkNames(names); err != nil {
		return nil, err
	}
	if err := checkPlaceholders(valuesParameter, ":", values); err != nil {
		return nil, err
	}
	return &Parser{names: names, values: values, used: map[string]bool{}}, nil
}

// HasParsed reports whether the parser has seen any expression.
func (p *Parser) HasParsed() bool { return p.parsed }

// Finish refuses placeholders that no expression used. Call it after the last expression.
//
// If the request has values but no expression, the message lists the parameters that could have
// used them. Without arguments, that is ConditionExpression.
func (p *Parser) Finish(parameters ...string) error {
	if !p.parsed && p.names != nil {
		return attribute.Errorf("%s can only be specified when using expressions", namesParameter)
	}
	if !p.parsed && p.values != nil {
		return attribute.Errorf("%s can only be specified when using expressions: %s", valuesParameter, areNull(parameters))
	}
	if err := checkUsed(namesParameter, p.names, p.used); err != nil {
		return err
	}
	return checkUsed(valuesParameter, p.values, p.used)
}

func checkPlaceholders[V any](parameter, sigil string, placeholders map[string]V) error {
	if placeholders != nil && len(placeholders) == 0 {
		return attribute.Errorf("%s must not be empty", parameter)
	}
	for _, key := range slices.Sorted(maps.Keys(placeholders)) {
		if len(key) > maxPlaceholderBytes {
			return attribute.Errorf("%s contains invalid key: The expression attribute map contains a key that is too long; size of key: %d",
				parameter, len(key))
		}
		word, ok := strings.CutPrefix(key, sigil)
		if !ok || !isWord(word) {
			return attribute.Errorf(`%s contains invalid key: Syntax error; key: "%s"`, parameter, key)
		}
	}
	return nil
}

func checkNames(names map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(names)) {
		if names[key] == "" {
			return attribute.Errorf("%s contains invalid value: Empty attribute name for key %s", namesParameter, key)
		}
		if len(names[key]) > attribute.MaxNameBytes {
			return attribute.Errorf("%s contains invalid value: Attribute name is too large for key %s", namesParameter, key)
		}
	}
	return nil
}

func areNull(parameters []string) string {
	switch len(parameters) {
	case 0:
		return "ConditionExpression is null"
	case 1:
		return parameters[0] + " is null"
	}
	return strings.Join(parameters, " and ") + " are null"
}

func checkUsed[V any](parameter string, placeholders map[string]V, used map[string]bool) error {
	var unused []string
	for key := range placeholders {
		if !used[key] {
			unused = append(unused, key)
		}
	}
	if len(unused) == 0 {
		return nil
	}
	slices.Sort(unused)
	keys := attribute.Excerpt(strings.Join(unused, ", "))
	return attribute.Errorf("Value provided in %s unused in expressions: keys: {%s}", parameter, keys)
}
