package typed

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// span is the stored keys that have a prefix and lie strictly between two bounds. An empty bound is none.
type span struct{ prefix, low, high string }

func (s span) contains(key string) bool {
	belowHigh := s.high == "" || key < s.high
	return strings.HasPrefix(key, s.prefix) && key > s.low && belowHigh
}

// segmentSpan returns one part of the keys under a prefix, or all of them if segments is 0.
func segmentSpan(prefix string, segment, segments int) span {
	s := span{prefix: prefix}
	if segment > 0 {
		s.low = prefix + segmentStart(segment, segments)
	}
	if segment+1 < segments {
		s.high = prefix + segmentStart(segment+1, segments)
	}
	return s
}

// span returns the keys under a prefix that a key condition selects.
func (k Key) span(prefix string, tests expression.KeyCondition) (span, error) {
	partition, err := k.test(0, tests)
	if err != nil {
		return span{}, err
	}
	if partition.Operator != expression.Equal || len(tests) > len(k) {
		return span{}, attribute.Errorf("Query key condition not supported")
	}
	s := span{prefix: prefix + partitionHash(partition.Values[0])}
	if len(tests) == 1 {
		return s, nil
	}

	sort, err := k.test(1, tests)
	if err != nil {
		return span{}, err
	}
	before := s.prefix + attribute.SortKey(sort.Values[0])
	after := s.prefix + attribute.SortKey(sort.Values[len(sort.Values)-1]) + afterAll
	switch sort.Operator {
	case expression.Equal, expression.Between:
		s.low = before
		s.high = after
	case expression.Less:
		s.high = before
	case expression.LessOrEqual:
		s.high = after
	case expression.Greater:
		s.low = after
	case expression.GreaterOrEqual:
		s.low = before
	case expression.BeginsWith:
		s.prefix += attribute.SortKeyPrefix(sort.Values[0])
	}
	return s, nil
}

// test returns the test of the key's attribute at a position, and checks its values.
func (k Key) test(position int, tests expression.KeyCondition) (expression.KeyTest, error) {
	a := k[position]
	i := slices.IndexFunc(tests, func(t expression.KeyTest) bool { return t.Attribute == a.Name })
	if i < 0 {
		return expression.KeyTest{}, attribute.Errorf("Query condition missed key schema element: %s", a.Name)
	}
	for _, v := range tests[i].Values {
		if v.Type() != a.Type {
			return expression.KeyTest{}, invalid("Condition parameter type does not match schema type")
		}
		if err := checkKeySize(a, position, v); err != nil {
			return expression.KeyTest{}, err
		}
	}
	return tests[i], nil
}
