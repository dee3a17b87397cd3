package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// scalarsOf returns the values of a type, with hard cases for the order of keys first. No two are equal.
func scalarsOf(kind string) []string {
	switch kind {
	case "S":
		// DynamoDB compares UTF-8 and dynalite UTF-16, so none is between U+E000 and U+FFFF.
		return []string{"a", "ab", "a\x00", "語", "😀", "B", "a/b", "é", "10", "9"}
	case "N":
		return []string{"1", "-1", "10", "0", "-1.5", "2.50", "1e-3", "-10", "9", "12345678901234567890123456789"}
	}
	// Dynalite searches binary values as UTF-8, where invalid bytes are all alike, so 0xff is the only one.
	return []string{"AA==", "AAA=", "/w==", "YQ==", "YWI=", "/wA=", "fw==", "//8=", "AQ==", "Lw=="}
}

// usualTypes gives the type that each attribute, and each member of a map, has most of the time.
func usualTypes() map[string]string {
	return map[string]string{
		"s": "S", "n": "N", "b": "B", "ss": "SS", "ns": "NS", "bs": "BS", "l": "L", "m": "M", "ok": "BOOL", "z": "NULL", "a.b": "N",
	}
}

func (g *requestGenerator) anyType() string {
	return oneOf(g, "S", "S", "N", "N", "B", "SS", "NS", "BS", "L", "M", "BOOL", "NULL")
}

// mostly returns kind, and now and then another type.
func (g *requestGenerator) mostly(kind string) string {
	if g.percent(4) {
		return g.anyType()
	}
	return kind
}

// value returns a value of a type, with at most depth levels of lists and maps below it.
func (g *requestGenerator) value(kind string, depth int) object {
	switch kind {
	case "BOOL":
		return object{kind: g.percent(50)}
	case "NULL":
		return object{kind: true}
	case "SS", "NS", "BS":
		members := scalarsOf(kind[:1])[:6]
		g.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		return object{kind: members[:1+g.IntN(4)]}
	case "L":
		list := []object{}
		for range g.IntN(2*depth + 1) {
			list = append(list, g.value(oneOf(g, "S", "N", "M", g.anyType()), depth-1))
		}
		return object{kind: list}
	case "M":
		if depth == 0 {
			return object{kind: object{}}
		}
		return object{kind: g.attributes([]string{"s", "n", "ss", "l", "m"}, depth-1)}
	}
	return object{kind: oneOf(g, scalarsOf(kind)...)}
}

func (g *requestGenerator) invalidValue() object {
	return oneOf(g, object{}, object{"N": "x"}, object{"N": ""}, object{"N": "1e126"}, object{"N": strings.Repeat("1", 39)},
		object{"SS": []string{}}, object{"SS": []string{"a", "a"}}, object{"NS": []string{"1", "1.0"}}, object{"NULL": false},
		object{"S": "a", "N": "1"}, object{"L": []object{{"N": "x"}}})
}

// attributes returns values for most of the names.
func (g *requestGenerator) attributes(names []string, depth int) object {
	fields := object{}
	for _, name := range names {
		if g.percent(80) {
			fields[name] = g.value(g.mostly(usualTypes()[name]), depth)
		}
	}
	return fields
}

// keyValue returns a value for an attribute of a key. There are few partitions, so that each has several items.
func (g *requestGenerator) keyValue(name string) object {
	kind := g.table.types[name]
	choices := scalarsOf(kind)
	switch {
	case g.percent(1):
		others := slices.DeleteFunc([]string{"S", "N", "B", "SS", "L", "NULL"}, func(other string) bool { return other == kind })
		return g.value(oneOf(g, others...), 0)
	case name == "gp":
		choices = choices[:3]
	case name == "pk" && g.table.key.sort != "":
		// None of these starts with another. Dynalite's indexes confuse keys whose two parts join to the same bytes.
		choices = choices[1:4]
	}
	return object{kind: oneOf(g, choices...)}
}

func (g *requestGenerator) key() object {
	key := object{}
	for _, name := range g.table.key.all() {
		key[name] = g.keyValue(name)
	}
	return key
}

func (g *requestGenerator) item() object {
	item := g.attributes(slices.Sorted(maps.Keys(usualTypes())), 2)
	for _, name := range slices.Sorted(maps.Keys(g.table.types)) {
		if slices.Contains(g.table.key.all(), name) || g.percent(80) {
			item[name] = g.keyValue(name)
		}
	}
	// Dynalite's size, attribute_type, IN and BETWEEN take an empty value for a missing one, so no path leads here.
	item["blank"] = object{oneOf(g, "S", "B"): ""}
	return item
}

// name returns an attribute's name or a placeholder for it.
func (g *requestGenerator) name(name string) string {
	if !strings.Contains(name, ".") && g.percent(70) {
		return name
	}
	placeholder := fmt.Sprint("#n", len(g.names))
	g.names[placeholder] = name
	return placeholder
}

// bind returns a placeholder for a value.
func (g *requestGenerator) bind(value object) string {
	placeholder := fmt.Sprint(":v", len(g.values))
	g.values[placeholder] = value
	return placeholder
}

// operand returns a placeholder for a value, which mostly has the given type.
func (g *requestGenerator) operand(kind string) string { return g.bind(g.value(g.mostly(kind), 1)) }

// documentPath is a path in an expression.
type documentPath struct {
	text string
	// kind is the usual type of its value.
	kind string
	// attribute is the name that it starts with.
	attribute string
}

func (g *requestGenerator) path() documentPath {
	name := oneOf(g, oneOf(g, slices.Sorted(maps.Keys(usualTypes()))...), oneOf(g, "s", "n", "l", "m"))
	if g.percent(10) {
		name = oneOf(g, slices.Sorted(maps.Keys(g.table.types))...)
	}
	if g.only != nil && !slices.Contains(g.only, name) {
		name = oneOf(g, g.only...)
	}
	if kind, isKey := g.table.types[name]; isKey {
		return documentPath{g.name(name), kind, name}
	}
	p := documentPath{g.name(name), usualTypes()[name], name}
	for range 3 {
		switch kind := g.mostly(p.kind); {
		case kind == "M" && g.percent(75):
			member := oneOf(g, "s", "n", "ss", "l", "m")
			p.text += "." + g.name(member)
			p.kind = usualTypes()[member]
		case kind == "L" && g.percent(60):
			p.text += fmt.Sprintf("[%d]", oneOf(g, 0, 0, 1, 2, 7))
			p.kind = oneOf(g, "S", "N", "M")
		}
	}
	return p
}

func (g *requestGenerator) projection() string {
	var paths []string
	for range 1 + g.IntN(4) {
		paths = append(paths, g.path().text)
	}
	return strings.Join(paths, ", ")
}

func (g *requestGenerator) keyCondition(key keyNames) string {
	partition := g.name(key.partition) + " = " + g.bind(g.keyValue(key.partition))
	if g.percent(2) {
		return g.name(key.partition) + oneOf(g, " > ", " <> ") + g.bind(g.keyValue(key.partition))
	}
	if g.percent(2) {
		return partition + oneOf(g, " AND ", " OR ") + "s = " + g.operand("S")
	}
	if key.sort == "" || g.percent(30) {
		return partition
	}
	name, value := g.name(key.sort), g.bind(g.keyValue(key.sort))
	var sort string
	switch operator := oneOf(g, "=", "<", "<=", ">", ">=", "BETWEEN", "begins_with"); operator {
	case "BETWEEN":
		sort = fmt.Sprintf("%s BETWEEN %s AND %s", name, value, g.bind(g.keyValue(key.sort)))
	case "begins_with":
		sort = fmt.Sprintf("begins_with(%s, %s)", name, value)
	default:
		sort = name + operator + value
	}
	return oneOf(g, partition+" AND "+sort, "("+sort+") and "+partition)
}

// condition returns a condition with at most depth levels of logical operators.
func (g *requestGenerator) condition(depth int) string {
	if depth == 0 || g.percent(50) {
		return g.predicate()
	}
	if g.percent(20) {
		return "NOT (" + g.condition(depth-1) + ")"
	}
	left := oneOf(g, "", "", "NOT ") + g.predicate()
	right := g.condition(depth - 1)
	if g.percent(40) {
		right = "(" + right + ")"
	}
	return left + oneOf(g, " AND ", " OR ", " or ") + right
}

func (g *requestGenerator) predicate() string {
	p := g.path()
	comparator := oneOf(g, " = ", " <> ", " < ", " <= ", " > ", " >= ")
	scalar := func() string { return g.bind(g.value(scalarType(g.mostly(p.kind)), 0)) }
	switch g.IntN(12) {
	case 0:
		return "attribute_exists(" + p.text + ")"
	case 1:
		return "attribute_not_exists(" + p.text + ")"
	case 2:
		kind := oneOf(g, p.kind, p.kind, p.kind, g.anyType(), "TEXT")
		if kind == "BOOL" { // Dynalite takes false for a missing value, here and in IN.
			kind = "NULL"
		}
		return fmt.Sprintf("attribute_type(%s, %s)", p.text, g.bind(object{"S": kind}))
	case 3:
		return fmt.Sprintf("begins_with(%s, %s)", p.text, g.operand(oneOf(g, "S", "B")))
	case 4:
		// Dynalite finds only strings, numbers and binary values in a list.
		return fmt.Sprintf("contains(%s, %s)", p.text, scalar())
	case 5:
		return "size(" + p.text + ")" + comparator + g.bind(object{"N": fmt.Sprint(g.IntN(4))})
	case 6:
		return fmt.Sprintf("%s BETWEEN %s AND %s", p.text, scalar(), scalar())
	case 7:
		return fmt.Sprintf("%s IN (%s, %s, %s)", p.text, scalar(), scalar(), scalar())
	case 8:
		// To dynalite two missing values are equal, and all types have an order. The guard leaves only scalars.
		other := g.path()
		return fmt.Sprintf("(attribute_type(%s, %s) AND %s%s%[1]s)", other.text, g.bind(object{"S": scalarType(other.kind)}), p.text, comparator)
	case 9:
		// Dynalite compares the elements of lists and maps by identity.
		if p.kind != "L" && p.kind != "M" {
			return p.text + oneOf(g, " = ", " <> ") + g.bind(g.value(p.kind, 0))
		}
	}
	// DynamoDB refuses to order an operand that is no string, number or binary value. Dynalite accepts it.
	return p.text + comparator + scalar()
}

// scalarType returns the one of S, N and B that goes best with a type.
func scalarType(kind string) string {
	if slices.Contains([]string{"N", "NS", "B", "BS"}, kind) {
		return kind[:1]
	}
	return "S"
}

func (g *requestGenerator) updateExpression() string {
	clauses := map[string][]string{}
	for range oneOf(g, 1, 1, 2, 3) {
		p := g.path()
		keyword, action := g.action(p)
		clauses[keyword] = append(clauses[keyword], action)
		// In DynamoDB, an index refers to the list as it was. Dynalite lets one action move the next one's element.
		if strings.Contains(p.text, "[") {
			break
		}
	}
	// In DynamoDB, an update that only removes creates no item (scylladb/scylladb#5862). In dynalite it does.
	if clauses["SET"] == nil && clauses["ADD"] == nil {
		clauses["SET"] = []string{"touched = " + g.bind(object{"S": "yes"})}
	}
	var parts []string
	for _, keyword := range slices.Sorted(maps.Keys(clauses)) {
		parts = append(parts, keyword+" "+strings.Join(clauses[keyword], ", "))
	}
	g.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return strings.Join(parts, " ")
}

// action returns a change that mostly suits the path's type.
func (g *requestGenerator) action(p documentPath) (keyword, action string) {
	switch {
	case g.percent(15):
		return "REMOVE", p.text
	case g.percent(10):
		return "SET", p.text + " = " + g.path().text
	case g.table.types[p.attribute] != "":
		// Dynalite refuses an operand of the wrong type for an index's key even if the update does not store it.
		value := g.keyValue(p.attribute)
		g.mistyped = g.mistyped || value[p.kind] == nil
		return "SET", p.text + " = " + g.bind(value)
	case g.percent(30):
		return "SET", p.text + " = " + g.term(p)
	}
	switch kind := g.mostly(p.kind); kind {
	case "N":
		if g.percent(50) {
			return "ADD", p.text + " " + g.operand(kind)
		}
		return "SET", p.text + " = " + g.term(p) + oneOf(g, " + ", " - ") + g.operand(kind)
	case "SS", "NS", "BS":
		return oneOf(g, "ADD", "DELETE"), p.text + " " + g.operand(kind)
	case "L":
		return "SET", fmt.Sprintf("%s = list_append(%s, %s)", p.text, g.term(p), g.term(p))
	}
	return "SET", p.text + " = " + g.operand(p.kind)
}

// term returns an operand of SET: the path's old value, a new one, or whichever exists.
func (g *requestGenerator) term(p documentPath) string {
	switch g.IntN(3) {
	case 0:
		return p.text
	case 1:
		return g.operand(p.kind)
	}
	return fmt.Sprintf("if_not_exists(%s, %s)", p.text, g.operand(p.kind))
}
