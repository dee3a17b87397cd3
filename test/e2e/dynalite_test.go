package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// maxPages ends a query or a scan that makes no progress. No table has as many items.
const maxPages = 200

// object is a JSON object: a request, a response, an item or an attribute's value.
type object = map[string]any

// Dynalite is another implementation of DynamoDB's API, without transactions or expiry. The
// generator avoids the requests that it gets wrong, and gives the reason for each.
func TestIntegrationDynamoDBAgreesWithDynalite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	reference := startDynalite(t)
	s := newShopCluster(t)
	ours := dynamoServer{s.follower.url(), sigv4test.Signer{ID: s.keyID, Secret: s.secretKey, Service: "dynamodb"}}
	first := testenv.Seed(t)
	for i := range testenv.Size[uint64](2, 50) {
		// With a subtest's name in COVEY_SEED, it is the first to run.
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			t.Parallel()
			compareServers(t, reference, ours, first+i)
		})
	}
}

func compareServers(t *testing.T, reference, ours dynamoServer, seed uint64) {
	g := newRequestGenerator(rand.New(rand.NewPCG(seed, 0)), fmt.Sprint("t", seed))
	for _, table := range g.tables {
		for _, server := range []dynamoServer{reference, ours} {
			server.must(t, "CreateTable", table.definition())
			defer server.must(t, "DeleteTable", object{"TableName": table.name})
			server.awaitTable(t, table.name)
		}
	}
	outcomes := map[string]int{}
	compare := func(r dynamoRequest) {
		t.Helper()
		want, got := reference.outcome(t, r), ours.outcome(t, r)
		if diff := cmp.Diff(want.comparable, got.comparable); diff != "" {
			t.Fatalf("%s %s\ndynalite: %s\nCovey: %s\n(-dynalite +Covey):\n%s", r.operation, jsonOf(r.body), want.message, got.message, diff)
		}
		failure, _ := want.comparable["error"].(string)
		outcomes[strings.TrimSpace(r.operation+" "+failure)]++
	}
	for range 15 { // most updates need an item
		compare(g.batchWrite())
	}
	for range 600 {
		r := g.request()
		compare(r)
		// A wrong write shows at once, and not only if the item lasts until the end.
		if r.body["Key"] != nil && r.operation != "GetItem" {
			compare(dynamoRequest{operation: "GetItem", body: object{"TableName": r.body["TableName"], "Key": r.body["Key"]}})
		}
	}
	for _, r := range g.fullScans() {
		compare(r)
	}
	t.Log(outcomes)
	// Two servers that refused everything would agree too.
	for _, operation := range []string{"PutItem", "UpdateItem", "DeleteItem", "GetItem", "Query", "Scan", "BatchGetItem", "BatchWriteItem"} {
		if outcomes[operation] == 0 {
			t.Errorf("no %s succeeded", operation)
		}
	}
}

// dynamoServer is a client of Covey or dynalite that never retries.
type dynamoServer struct {
	url    string
	signer sigv4test.Signer
}

// startDynalite runs dynalite until the test ends.
func startDynalite(t *testing.T) dynamoServer {
	t.Helper()
	testenv.Program(t, systemNode)
	program := filepath.Join(testenv.Dependency(t, "dynalite"), "node_modules/dynalite/cli.js")
	address := loopback.Address(t)
	host, port, err := net.SplitHostPort(address)
	check(t, err)
	cmd := exec.CommandContext(t.Context(), systemNode, program, "--host", host, "--port", port, "--createTableMs", "0", "--deleteTableMs", "0")
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(t, startProcess(cmd))
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	testenv.Eventually(t, "dynalite listens", func() error { return get("http://" + address) })
	return dynamoServer{"http://" + address, sigv4test.Signer{ID: "ENGINEKEY", Secret: "engine-secret", Service: "dynamodb"}}
}

// call returns a response, and the type of its error or "".
func (s dynamoServer) call(t *testing.T, operation string, in object) (out object, failure string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	body := []byte(jsonOf(in))
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+"/", bytes.NewReader(body))
	check(t, err)
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	s.signer.Sign(r, body)
	resp, err := webClient().Do(r)
	if err != nil {
		t.Fatalf("%s %s: %v", operation, body, err)
	}
	defer resp.Body.Close()
	check(t, json.NewDecoder(resp.Body).Decode(&out))
	if resp.StatusCode != http.StatusOK {
		name := fmt.Sprint(out["__type"])
		failure = fmt.Sprint(resp.StatusCode, " ", name[strings.Index(name, "#")+1:])
	}
	return out, failure
}

func (s dynamoServer) must(t *testing.T, operation string, in object) object {
	t.Helper()
	out, failure := s.call(t, operation, in)
	if failure != "" {
		t.Fatalf("%s %s: %v", operation, jsonOf(in), out)
	}
	return out
}

func (s dynamoServer) awaitTable(t *testing.T, name string) {
	t.Helper()
	testenv.Until(t, name+" is active", func() bool {
		return s.must(t, "DescribeTable", object{"TableName": name})["Table"].(object)["TableStatus"] == "ACTIVE"
	})
}

// dynamoOutcome is a server's answer to a request.
type dynamoOutcome struct {
	// comparable lacks all that DynamoDB leaves unspecified.
	comparable object
	// message is the text of an error.
	message string
}

// outcome sends a request, and reads all pages of all its segments.
func (s dynamoServer) outcome(t *testing.T, r dynamoRequest) dynamoOutcome {
	t.Helper()
	var pages []object
	for segment := range max(r.segments, 1) {
		body := maps.Clone(r.body)
		if r.segments > 0 {
			body["Segment"], body["TotalSegments"] = segment, r.segments
		}
		for more := true; more; {
			page, failure := s.call(t, r.operation, body)
			if failure != "" {
				return dynamoOutcome{comparable: object{"error": failure}, message: jsonOf(page)}
			}
			if len(pages) == maxPages {
				t.Fatalf("%s %s never ends on %s", r.operation, jsonOf(body), s.url)
			}
			// If an update has no values to return, DynamoDB omits Attributes. Dynalite leaves it empty.
			if attributes, ok := page["Attributes"].(object); ok && len(attributes) == 0 {
				delete(page, "Attributes")
			}
			sortSets(page)
			pages = append(pages, page)
			body["ExclusiveStartKey"], more = page["LastEvaluatedKey"]
		}
	}
	if responses, ok := pages[0]["Responses"].(object); ok {
		for _, items := range responses {
			sortByJSON(items.([]any))
		}
	}
	if r.operation == "Scan" || r.body["IndexName"] != nil {
		return dynamoOutcome{comparable: mergePages(r, pages)}
	}
	return dynamoOutcome{comparable: object{"pages": pages}}
}

// mergePages summarizes pages whose partitions, or whose items with equal index keys, may come in any order.
func mergePages(r dynamoRequest, pages []object) object {
	var items []any
	var count, scanned float64
	var pageSizes []any
	for _, page := range pages {
		found, _ := page["Items"].([]any)
		items = append(items, found...)
		count += page["Count"].(float64)
		scanned += page["ScannedCount"].(float64)
		pageSizes = append(pageSizes, page["ScannedCount"])
	}
	sortKeys := map[string][]any{}
	if r.body["ProjectionExpression"] == nil && r.body["AttributesToGet"] == nil {
		for _, item := range items {
			partition := jsonOf(item.(object)[r.key.partition])
			sortKeys[partition] = append(sortKeys[partition], item.(object)[r.key.sort])
		}
	}
	sortByJSON(items)
	merged := object{"items": items, "count": count, "scanned": scanned, "sort keys by partition": sortKeys}
	if r.segments <= 1 {
		merged["page sizes"] = pageSizes
	}
	return merged
}

// sortSets sorts the members of all sets in a decoded response.
func sortSets(value any) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			sortSets(element)
		}
	case object:
		for name, field := range v {
			if members, ok := field.([]any); ok && slices.Contains([]string{"SS", "NS", "BS"}, name) {
				sortByJSON(members)
			}
			sortSets(field)
		}
	}
}

func sortByJSON(values []any) {
	slices.SortFunc(values, func(a, b any) int { return strings.Compare(jsonOf(a), jsonOf(b)) })
}

func jsonOf(value any) string {
	text, _ := json.Marshal(value) // maps, slices and scalars always encode
	return string(text)
}
