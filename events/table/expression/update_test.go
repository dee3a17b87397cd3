package expression

import (
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events/table/attribute"
)

func parseUpdate(t *testing.T, text string) *Update {
	t.Helper()
	u, err := newParser(t).Update(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return u
}

func TestUpdatesChangeTheirTargets(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"SET x = :s":                                                    `{"x":"sec"}`,
		"set n = t, t = n":                                              `{"n":true,"t":2}`,
		"SET n = n + :1, x = (:1 - n)":                                  `{"n":3,"x":-1}`,
		"SET x = (if_not_exists(x, :1)) + (n)":                          `{"x":3}`,
		"SET n = if_not_exists(n, x)":                                   `{"n":2}`,
		"SET x = list_append(:none, :none)":                             `{"x":[]}`,
		"SET l = list_append(:l, list_append(l, if_not_exists(x, :l)))": `{"l":[3,0,1,{"k":2},3]}`,
		"SET m.#dot = :1, m.x = m.k":                                    `{"m":{"a.b":1,"k":1,"x":1}}`,
		"SET l[2147483647] = :3, l[3] = :2, l[2].k = :z":                `{"l":[0,1,{"k":null},2,3]}`,
		"REMOVE l[0], l[2], l[9]":                                       `{"l":[1]}`,
		"REMOVE l[0], l[3] SET l[1] = :3, l[4] = l[0]":                  `{"l":[3,{"k":2},0]}`,
		"REMOVE n, x, m.#dot, m.x":                                      `{"m":{"k":1}}`,
		"ADD n :1, x :3, y :ss, l[1] :1":                                `{"l":[0,2,{"k":2}],"n":3,"x":3,"y":["x","y"]}`,
		"ADD ss :ss, ns :ns, bs :bs":                                    `{"bs":["AQ==","Ag=="],"ns":[1,2],"ss":["sec","x","y"]}`,
		"DELETE ss :ss, ns :ns, bs :bs, x :ss":                          `{"bs":["AQ=="],"ss":["sec"]}`,
	} {
		u := parseUpdate(t, text)
		updated, err := u.Apply(decode(t, stored))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := plain(t, only(updated, u.Targets())); got != want {
			t.Errorf("%s gives %s, want %s", text, got, want)
		}
	}
}

func TestUpdatesAreChecked(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"INVALID SYNTAX HERE":           `Invalid UpdateExpression: Syntax error; token: "INVALID", near: "INVALID SYNTAX"`,
		" ":                             "Syntax error",
		"REMOVE":                        `token: "<EOF>", near: "REMOVE"`,
		"SET a = b + c + d":             `token: "+", near: "c + d"`,
		"SET a = :1, REMOVE b":          `token: "REMOVE"`,
		"ADD a b":                       `token: "b"`,
		"SET a = :1 set b = :1":         `The "SET" section can only be used once`,
		"SET a.b = :1 REMOVE a":         "paths overlap",
		"REMOVE a[0] ADD a.b :1":        "paths conflict",
		"ADD a :v":                      "is not defined; attribute value: :v",
		"SET a = ((b))":                 "redundant parentheses",
		"SET a = size(b)":               "not allowed in an update expression; function: size",
		"SET a = list_append(b)":        "number of operands: 1",
		"SET a = if_not_exists(:1, :1)": "requires a document path",
		"SET a = list_append(a, :s)":    "operator or function: list_append, operand type: S",
		"SET a = a - :s":                "operator or function: -, operand type: S",
		"ADD a :l":                      "operator: ADD, operand type: LIST",
		"DELETE a :1":                   "operator: DELETE, operand type: NUMBER",
	} {
		_, err := newParser(t).Update(text)
		wantRefusal(t, text, err, want)
	}
}

func TestUpdatesFailOnUnsuitableItems(t *testing.T) {
	t.Parallel()
	for want, texts := range map[string][]string{
		missingOperand: {"SET a = x", "SET a = x + :1", "SET a = list_append(x, l)", "SET a = if_not_exists(x, y)", "SET x = :1, y = x"},
		wrongType: {
			"SET a = n + s", "SET a = list_append(l, s)", "SET a = if_not_exists(x, list_append(l, l)) + n",
			"ADD s :1", "ADD ns :ss", "DELETE s :ss",
		},
		missingParent:     {"SET x.y = :1", "SET m[0] = :1", "SET l.k = :1", "SET l[3].k = :1", "REMOVE x.y", "ADD s.k :1"},
		"Number overflow": {"SET a = :max + :max"},
		"38 significant":  {"ADD n :max"},
	} {
		for _, text := range texts {
			_, err := parseUpdate(t, text).Apply(decode(t, stored))
			wantRefusal(t, text, err, want)
		}
	}
}

func TestUpdatesKeepItemsWithinTheLimits(t *testing.T) {
	t.Parallel()
	var deep attribute.Value = attribute.Null{}
	for range attribute.MaxDepth - 1 {
		deep = attribute.List{deep}
	}
	half := attribute.String(strings.Repeat("x", attribute.MaxItemBytes/2))
	item := attribute.Item{"a": half, "d": deep}
	for text, want := range map[string]string{"SET b = a": tooLarge, "SET d[0] = d": "Nesting Levels"} {
		_, err := parseUpdate(t, text).Apply(item)
		wantRefusal(t, text, err, want)
	}
	if _, err := parseUpdate(t, "SET b = a REMOVE a").Apply(item); err != nil {
		t.Errorf("move a large value: %v", err)
	}
}

// This test is not parallel, because it counts the allocations of the whole process.
func TestHostileUpdatesFailBeforeTheyAllocate(t *testing.T) {
	item := attribute.Item{"a": slices.Repeat(attribute.List{attribute.Null{}}, 200_000)}
	var clauses []string
	for i := range 180 {
		clauses = append(clauses, fmt.Sprintf("b%d=list_append(a,a)", i))
	}
	for _, text := range []string{
		"SET " + strings.Join(clauses, ","),
		"SET a=" + strings.Repeat("list_append(", 250) + "a" + strings.Repeat(",a)", 250),
		"SET b=" + strings.Repeat("list_append(", 200) + "a" + strings.Repeat(",:l)", 200),
	} {
		u := parseUpdate(t, text)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := u.Apply(item)
		runtime.ReadMemStats(&after)
		wantRefusal(t, text, err, tooLarge)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 32<<20 {
			t.Errorf("%s allocates %d bytes", attribute.Excerpt(text), allocated)
		}
	}
}

func TestUpdateDescribesItself(t *testing.T) {
	t.Parallel()
	u := parseUpdate(t, "SET m.k = if_not_exists(y, l[0]), x = t REMOVE z ADD n :1")
	old := decode(t, stored)
	updated, err := u.Apply(old)
	if err != nil {
		t.Fatal(err)
	}
	for got, want := range map[string]string{
		fmt.Sprint(u.Targets()):         "[m n x z]",
		fmt.Sprint(u.Reads()):           "[l t y]",
		plain(t, u.UpdatedOld(old)):     `{"m":{"k":1},"n":2,"z":null}`,
		plain(t, u.UpdatedNew(updated)): `{"m":{"k":0},"n":3,"x":true}`,
		plain(t, u.UpdatedOld(nil)):     "null",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestApplyChangesOnlyTheTargetsOfACopy(t *testing.T) {
	t.Parallel()
	const target = `(x|l|m\.[kx]|l\[[0134]\]|l\[2\]\.k)`
	const source = `(:1|m|l\[2\]|n \+ :1|list_append\(l, :l\))`
	const update = `SET ` + target + ` = ` + source + `( REMOVE ` + target + `)?( ADD (n :1|ss :ss))?( DELETE (ns :ns|ss :ss))?`
	rapid.Check(t, func(t *rapid.T) { checkUpdate(t, rapid.StringMatching(update).Draw(t, "update")) })
}

func checkUpdate(t rapid.TB, text string) {
	p := newParser(t)
	u, err := p.Update(text)
	if err != nil {
		wantRefusal(t, text, err, "")
		return
	}
	old := decode(t, stored)
	updated, err := u.Apply(old)
	if !reflect.DeepEqual(old, decode(t, stored)) || !reflect.DeepEqual(p.values, decode(t, constants)) {
		t.Fatalf("%s modifies its input", text)
	}
	if err != nil {
		if message := fmt.Sprint(err); strings.Contains(message, "secret") {
			t.Fatalf("%s reveals the item: %s", text, message)
		}
		return
	}
	if _, err := attribute.Unmarshal(attribute.Marshal(updated)); err != nil {
		t.Fatalf("%s gives an invalid item: %v", text, err)
	}
	isTarget := func(name string, _ attribute.Value) bool { return slices.Contains(u.Targets(), name) }
	maps.DeleteFunc(old, isTarget)
	maps.DeleteFunc(updated, isTarget)
	if !updated.Equal(old) {
		t.Fatalf("%s changes more than %v", text, u.Targets())
	}
}

func FuzzUpdate(f *testing.F) {
	f.Add("SET l[2].k = if_not_exists(x, :1) + #n, y = (list_append(l, :l)) REMOVE l[0], m.#dot ADD ss :ss DELETE ns :ns")
	f.Fuzz(func(t *testing.T, text string) { checkUpdate(t, text) })
}
