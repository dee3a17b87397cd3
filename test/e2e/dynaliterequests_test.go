package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// dynamoRequest is one step of the comparison with dynalite.
type dynamoRequest struct {
	operation string
	body      object
	// key is that of the table or the index that a query or a scan reads.
	key keyNames
	// segments is how many segments a scan has, or 0.
	segments int
}

// keyNames are the attributes of a key. sort may be empty.
type keyNames struct{ partition, sort string }

func (k keyNames) all() []string { return strings.Fields(k.partition + " " + k.sort) }

func (k keyNames) schema() []object {
	var schema []object
	for i, name := range k.all() {
		schema = append(schema, object{"AttributeName": name, "KeyType": []string{"HASH", "RANGE"}[i]})
	}
	return schema
}

// randomIndex is a secondary index, or the table itself if it has no name.
type randomIndex struct {
	name       string
	key        keyNames
	projection string
}

func (i randomIndex) local() bool { return i.name == "local" }

// includedAttributes are those of the projection INCLUDE.
func includedAttributes() []string { return []string{"n", "m", "ss"} }

type randomTable struct {
	name string
	key  keyNames
	// indexes starts with the table itself.
	indexes []randomIndex
	// types has the type of each attribute of a key.
	types map[string]string
}

func (t randomTable) definition() object {
	var attributes []object
	for _, name := range slices.Sorted(maps.Keys(t.types)) {
		attributes = append(attributes, object{"AttributeName": name, "AttributeType": t.types[name]})
	}
	in := object{"TableName": t.name, "BillingMode": "PAY_PER_REQUEST", "KeySchema": t.key.schema(), "AttributeDefinitions": attributes}
	for _, index := range t.indexes[1:] {
		projection := object{"ProjectionType": index.projection}
		if index.projection == "INCLUDE" {
			projection["NonKeyAttributes"] = includedAttributes()
		}
		list := "GlobalSecondaryIndexes"
		if index.local() {
			list = "LocalSecondaryIndexes"
		}
		others, _ := in[list].([]object)
		in[list] = append(others, object{"IndexName": index.name, "KeySchema": index.key.schema(), "Projection": projection})
	}
	return in
}

// requestGenerator makes requests from few keys, names and values, so that they often meet.
// They depend only on the seed, and not on any response.
type requestGenerator struct {
	*rand.Rand
	tables []randomTable

	// These belong to the request that is being made.
	table         randomTable
	names, values object
	// only confines paths to these attributes, unless it is nil.
	only []string
	// mistyped means that an update gives a key a value of the wrong type.
	mistyped bool
}

func newRequestGenerator(r *rand.Rand, prefix string) *requestGenerator {
	g := &requestGenerator{Rand: r}
	for _, key := range []keyNames{{"pk", "sk"}, {"pk", ""}} {
		t := randomTable{name: fmt.Sprint(prefix, "-", len(g.tables)), key: key, types: map[string]string{}}
		t.indexes = []randomIndex{{key: key}, {name: "global", key: keyNames{"gp", "gs"}}, {name: "unsorted", key: keyNames{"gs", ""}}}
		if key.sort != "" {
			t.indexes = append(t.indexes, randomIndex{name: "local", key: keyNames{"pk", "ls"}}, randomIndex{name: "inverted", key: keyNames{"sk", "pk"}})
		}
		for i, index := range t.indexes {
			t.indexes[i].projection = oneOf(g, "ALL", "KEYS_ONLY", "INCLUDE")
			for _, name := range index.key.all() {
				t.types[name] = oneOf(g, "S", "N", "B")
			}
		}
		t.indexes[0].projection = "ALL"
		g.tables = append(g.tables, t)
	}
	return g
}

func oneOf[T any](g *requestGenerator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *requestGenerator) percent(p int) bool { return g.IntN(100) < p }

func (g *requestGenerator) request() dynamoRequest {
	g.table = g.tables[oneOf(g, 0, 0, 1)]
	g.names, g.values = object{}, object{}
	g.only, g.mistyped = nil, false
	r := oneOf(g, g.put, g.put, g.update, g.update, g.update, g.update, g.delete, g.get, g.query, g.query, g.query, g.scan, g.batchWrite, g.batchGet)()
	if r.body["RequestItems"] == nil {
		r.body["TableName"] = g.table.name
		g.addPlaceholders(r.body)
		if g.percent(8) {
			g.spoil(r.body)
		}
	}
	return r
}

func (g *requestGenerator) addPlaceholders(body object) {
	if len(g.names) > 0 {
		body["ExpressionAttributeNames"] = g.names
	}
	if len(g.values) > 0 {
		body["ExpressionAttributeValues"] = g.values
	}
}

// fullScans reads all of each table and index.
func (g *requestGenerator) fullScans() []dynamoRequest {
	var scans []dynamoRequest
	for _, table := range g.tables {
		for _, index := range table.indexes {
			body := object{"TableName": table.name}
			if index.name != "" {
				body["IndexName"] = index.name
			}
			scans = append(scans, dynamoRequest{operation: "Scan", body: body, key: index.key})
		}
	}
	return scans
}

func (g *requestGenerator) put() dynamoRequest {
	return g.write("PutItem", object{"Item": g.item(), "ReturnValues": oneOf(g, "NONE", "ALL_OLD")})
}

func (g *requestGenerator) delete() dynamoRequest {
	return g.write("DeleteItem", object{"Key": g.key(), "ReturnValues": oneOf(g, "NONE", "ALL_OLD")})
}

func (g *requestGenerator) update() dynamoRequest {
	body := object{"Key": g.key(), "ReturnValues": oneOf(g, "NONE", "ALL_OLD", "ALL_NEW", "UPDATED_OLD", "UPDATED_NEW")}
	if g.percent(97) {
		body["UpdateExpression"] = g.updateExpression()
	}
	return g.write("UpdateItem", body)
}

func (g *requestGenerator) write(operation string, body object) dynamoRequest {
	// AWS does not say whether a wrong type or a failed condition is reported first.
	if !g.mistyped && g.percent(35) {
		body["ConditionExpression"] = g.condition(2)
	}
	return dynamoRequest{operation: operation, body: body}
}

func (g *requestGenerator) get() dynamoRequest {
	body := object{"Key": g.key(), "ConsistentRead": g.percent(50)}
	g.addProjection(body)
	return dynamoRequest{operation: "GetItem", body: body}
}

func (g *requestGenerator) addProjection(body object) {
	if g.percent(80) {
		body["ProjectionExpression"] = g.projection()
		return
	}
	names := g.only
	if names == nil {
		names = slices.Sorted(maps.Keys(usualTypes()))
	}
	body["AttributesToGet"] = []string{oneOf(g, names...), oneOf(g, names...)}
}

func (g *requestGenerator) query() dynamoRequest {
	index := oneOf(g, g.table.indexes[0], oneOf(g, g.table.indexes...), oneOf(g, g.table.indexes...))
	body := g.read(index)
	body["KeyConditionExpression"] = g.keyCondition(index.key)
	if g.percent(70) {
		body["ScanIndexForward"] = g.percent(30)
	}
	if index.name == "" && g.percent(15) {
		body["ExclusiveStartKey"] = g.key()
	}
	return dynamoRequest{operation: "Query", body: body, key: index.key}
}

func (g *requestGenerator) scan() dynamoRequest {
	index := oneOf(g, g.table.indexes[0], oneOf(g, g.table.indexes...))
	return dynamoRequest{operation: "Scan", body: g.read(index), key: index.key, segments: oneOf(g, 0, 0, 1, 2, 5)}
}

// read returns the parameters that queries and scans share.
func (g *requestGenerator) read(index randomIndex) object {
	body := object{}
	if index.name != "" {
		body["IndexName"] = index.name
	}
	if g.percent(60) {
		body["Limit"] = oneOf(g, 1, 2, 3, 7, 20)
	}
	// DynamoDB refuses a consistent scan of a global index, and dynalite does not.
	if index.name == "" || index.local() {
		body["ConsistentRead"] = g.percent(50)
	}
	// DynamoDB fetches the attributes that a local index lacks, and a global one refuses them. Dynalite omits them.
	if index.projection != "ALL" {
		g.only = slices.Concat(g.table.key.all(), index.key.all())
		if index.projection == "INCLUDE" {
			g.only = append(g.only, includedAttributes()...)
		}
	}
	// A query must not filter by its own key, and some indexes have little else.
	if g.percent(60) && (index.projection != "KEYS_ONLY" || g.percent(25)) {
		body["FilterExpression"] = g.condition(2)
	}
	switch {
	case g.percent(25):
		g.addProjection(body)
	case g.percent(20):
		body["Select"] = oneOf(g, "COUNT", "ALL_ATTRIBUTES")
	case index.name != "" && g.percent(20): // DynamoDB refuses this without an index, and dynalite does not.
		body["Select"] = "ALL_PROJECTED_ATTRIBUTES"
	}
	return body
}

func (g *requestGenerator) batchWrite() dynamoRequest {
	tables := object{}
	for _, g.table = range g.tables[:1+g.IntN(2)] {
		var writes []object
		for range 1 + g.IntN(4) {
			if g.percent(80) {
				writes = append(writes, object{"PutRequest": object{"Item": g.item()}})
			} else {
				writes = append(writes, object{"DeleteRequest": object{"Key": g.key()}})
			}
		}
		tables[g.table.name] = writes
	}
	return dynamoRequest{operation: "BatchWriteItem", body: object{"RequestItems": tables}}
}

func (g *requestGenerator) batchGet() dynamoRequest {
	tables := object{}
	for _, g.table = range g.tables[:1+g.IntN(2)] {
		var keys []object
		for range 1 + g.IntN(4) {
			keys = append(keys, g.key())
		}
		read := object{"Keys": keys}
		if g.percent(50) {
			g.names = object{}
			g.addProjection(read)
			g.addPlaceholders(read)
		}
		tables[g.table.name] = read
	}
	return dynamoRequest{operation: "BatchGetItem", body: object{"RequestItems": tables}}
}

// spoil adds a mistake to a request. Others come about by chance, such as operands of the wrong type.
func (g *requestGenerator) spoil(body object) {
	var present []string
	for _, name := range slices.Sorted(maps.Keys(body)) {
		if name != "ConsistentRead" && name != "ScanIndexForward" && name != "ExclusiveStartKey" {
			present = append(present, name)
		}
	}
	switch name := oneOf(g, present...); name {
	case "TableName", "IndexName":
		// DynamoDB also refuses names of one or two characters, which Covey allows.
		body[name] = oneOf(g, "missing", "no spaces")
	case "AttributesToGet":
		body[name] = []string{}
	case "Limit":
		body[name] = oneOf(g, 0, -1)
	case "ReturnValues", "Select":
		body[name] = "EVERYTHING"
	case "Key", "Item":
		fields := body[name].(object)
		if g.percent(20) {
			delete(fields, "pk")
		} else {
			fields[oneOf(g, "pk", "extra")] = oneOf(g, g.invalidValue(), object{g.table.types["pk"]: ""})
		}
	case "ExpressionAttributeNames":
		body[name] = oneOf(g, object{}, object{"#unused": "s"}, object{"bare": "s"})
	case "ExpressionAttributeValues":
		g.values[oneOf(g, ":v0", ":unused")] = g.invalidValue()
	default: // an expression
		text := body[name].(string)
		body[name] = oneOf(g, "", text+" AND", text+")", text+",", "$"+text, text+".status", text+" = :undefined")
	}
}
