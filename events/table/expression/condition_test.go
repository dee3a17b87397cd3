package expression

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestConditionsEvaluate(t *testing.T) {
	t.Parallel()
	item := decode(t, stored)
	check := func(want bool, texts ...string) {
		for _, text := range texts {
			c, err := newParser(t).Condition("ConditionExpression", text)
			if err != nil {
				t.Errorf("%s: %v", text, err)
			} else if c.Matches(item) != want {
				t.Errorf("%s is not %v", text, want)
			}
		}
	}
	check(true,
		"#n = :2", "n <> :1", "n <> :s", "x <> :1", "x <> y", "n <> x", "ns = :ns", "l[2] = :m", "z = :z", "n = l[2].k", "m.#dot = s",
		"n > :1", "n >= :2", "n <= :2", ":1 < n", "s > :s", "b > :b",
		"n BETWEEN :1 AND :2", "n between :2 and :3 and t = :t", "n IN (x, :s, :2)",
		"attribute_exists(z)", "attribute_not_exists(l[3])", "attribute_not_exists(m[0])", "attribute_not_exists(l.k)", "attribute_type(ns, :type)",
		"begins_with(s, :s)", "begins_with (b, :b)", "contains(s, :s)", "contains(b, :b)",
		"contains(ss, :s)", "contains(ns, :1)", "contains(bs, :b)", "contains(l, :m)",
		"size(u) = :3", "size(b) = size(l)", "size(m) = size(ss)", "size(ns) > size(bs)",
		"n = :2 OR n = :1 AND n = :3", "NOT n = :2 OR n = :2", "NOT NOT n = :2", "NOT x < :1",
		"((n = :2) AND (t = :t))", "(n) = (:2)", "((n) IN ((:2)))", "\tn\n=\r:2 ",
		strings.Repeat("NOT ", 299)+"n = :1", "n IN (:2"+strings.Repeat(",:1", 99)+")",
	)
	check(false,
		"n = :1", "n <> :2", "x = y", "x = :z", "n < :2", "n > :2", "n >= :3", "n <= :1", "n < :s", "x < :1", "l >= m",
		"n BETWEEN :3 AND :max", "n BETWEEN :1 AND x", "x IN (y)", "n IN (:1)",
		"attribute_exists(x.y[0])", "attribute_not_exists(z)", "attribute_type(n, :type)", "attribute_type(x, :type)",
		"begins_with(s, :b)", "begins_with(s, x)", "contains(ss, :ss)", "contains(n, :2)", "contains(l, x)", "contains(m, :s)",
		"size(n) < :3", "size(x) < :3", "(n = :2 OR n = :1) AND n = :3", "NOT n = :1 AND n = :3",
	)
}

func TestConditionsAreChecked(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                    "Invalid FilterExpression: The expression can not be empty;",
		" ":                                   `Syntax error; token: "<EOF>"`,
		"a":                                   `Syntax error; token: "<EOF>", near: "a"`,
		"a = = :1":                            `Syntax error; token: "=", near: "= = :1"`,
		"status = :nothing AND":               "Syntax error",
		"a = 1":                               `token: "1"`,
		"_a = :1":                             `token: "_", near: "_a"`,
		"and = :1":                            `token: "and"`,
		"a[-1] = :1":                          `token: "-"`,
		"a IN ()":                             `token: ")"`,
		strings.Repeat("(", 4096):             "Syntax error",
		strings.Repeat(" ", 4097):             "expression size: 4097",
		"a.Status = :1":                       "Attribute name is a reserved keyword; reserved keyword: Status",
		"abort = zone":                        "reserved keyword: abort",
		"a = zone":                            "reserved keyword: zone",
		"#x = :1":                             "is not defined; attribute name: #x",
		"a = :x":                              "is not defined; attribute value: :x",
		"((a = :1))":                          "redundant parentheses",
		"((a)) = :1":                          "redundant parentheses",
		"a[2147483648] = :1":                  "List index is not within the allowable range; index: [2147483648]",
		"a" + strings.Repeat(".a", 32) + "=b": "nesting levels: 33",
		strings.Repeat("NOT ", 400) + "a=b":   "operator count: 301",
		"a IN (" + strings.Repeat("b,", 100) + "b)": "number of operands: 101",
		"Size(a) = :1":             "Invalid function name; function: Size",
		"list_append(a, b) = :l":   "not allowed in a condition expression",
		"size(a)":                  "used this way in an expression; function: size",
		"attribute_exists(a) = :t": "used this way in an expression; function: attribute_exists",
		"contains(a)":              "operator or function: contains, number of operands: 1",
		"attribute_exists(:s)":     "requires a document path",
		"attribute_type(a, :s)":    "Invalid attribute type name found; type: sec",
		"attribute_type(a, :1)":    "operand type: N",
		"attribute_type(a, b)":     "operand type: {NS,",
		"begins_with(a, :1)":       "operator or function: begins_with, operand type: N",
		"size(size(a)) = :1":       "operator or function: size, operand type: N",
		"a < :t":                   "operator or function: <, operand type: BOOL",
		"a[0].b = a[0].b":          "operator: =, first operand: [a, [0], b]",
		"a BETWEEN :s AND :b":      "same data type for lower and upper bounds; lower bound operand: AttributeValue: {S:sec}",
		"a BETWEEN :2 AND :1":      "AttributeValue: {N:2}, upper bound operand: AttributeValue: {N:1}",
	} {
		_, err := newParser(t).Condition("FilterExpression", text)
		wantRefusal(t, text, err, want)
	}
}

func TestConditionNamesItsAttributes(t *testing.T) {
	t.Parallel()
	c, err := newParser(t).Condition("FilterExpression", "size(c.d) IN (#n, :1) OR NOT contains(a[0], c)")
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Attributes(); !slices.Equal(got, []string{"a", "c", "n"}) {
		t.Errorf("got %v", got)
	}
}

func TestKeyConditionsPutTheAttributeFirst(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		":1 = #n":                           "[{n = [1]}]",
		":1 < a AND :2 <= b":                "[{a > [1]} {b >= [2]}]",
		":1 > a AND :2 >= b":                "[{a < [1]} {b <= [2]}]",
		"(a = :1 AND (begins_with(b, :s)))": "[{a = [1]} {b begins_with [sec]}]",
		"b BETWEEN :1 AND :2 AND a = :3":    "[{b BETWEEN [1 2]} {a = [3]}]",
	} {
		got, err := newParser(t).KeyCondition(text)
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s gives %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestKeyConditionsAreChecked(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                             "Invalid KeyConditionExpression: The expression can not be empty;",
		"a = :1 OR b = :1":             "Invalid operator used in KeyConditionExpression: OR",
		"a = :1 AND b <> :1":           "KeyConditionExpression: <>",
		"contains(a, :s)":              "KeyConditionExpression: contains",
		"size(a) = :1":                 "cannot contain nested operations",
		"a.b = :1":                     "nested attributes",
		"a = b":                        "Multiple attribute names",
		":1 = :1":                      "No key attribute specified",
		"begins_with(:s, a)":           "begins_with operator must have the key attribute as its first operand",
		"a > :1 AND a < :3":            "one condition per key",
		"a = :1 AND b = :1 AND c = :1": "length 1 or 2 only",
	} {
		_, err := newParser(t).KeyCondition(text)
		wantRefusal(t, text, err, want)
	}
}

func FuzzCondition(f *testing.F) {
	f.Add("#n = :1 AND (s BETWEEN :s AND :s)")
	f.Add("NOT contains(l[2].k, :m) OR size(ss) IN (:1, n) AND attribute_type(m, :type)")
	item := decode(f, stored)
	p := newParser(f)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := p.KeyCondition(text); err != nil {
			wantRefusal(t, text, err, "")
		}
		c, err := p.Condition("ConditionExpression", text)
		if err != nil {
			wantRefusal(t, text, err, "")
			return
		}
		if c.Matches(item) != c.Matches(only(item, c.Attributes())) {
			t.Errorf("%s reads more than %v", text, c.Attributes())
		}
	})
}
