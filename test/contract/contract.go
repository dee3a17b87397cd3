// Package contract holds what a node and the in-memory platform must agree on. Package node runs it against both,
// through each of the Go packages.
package contract

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Call makes a host call through one of the Go packages. The content type is the attribute "type", in both directions.
type Call func(ctx context.Context, op, target string, attributes map[string]string, payload []byte) ([]byte, map[string]string, error)

// step is a host call, and what it must return.
type step struct {
	// call is the operation, the target, and any attributes as NAME=VALUE. In a value, $NAME stands for an earlier reply's attribute.
	call, payload string
	// want is the reply as describe writes it, or the type of the error.
	want string
}

// steps expects the sources queue/orders, topic/news, table/totals and bucket/files, a table carts with
// the key buyer and placed:number, and a function "other" that runs [Other].
func steps() []step {
	const cart = `table/carts/{"buyer":"ann","placed":3}`
	return []step{
		{"get table/totals/a/1", "", "NotFound"},
		{"put table/totals/a/1 covey-revision=0", "one", ""},
		{"put table/totals/a/1 covey-revision=0", "two", "Conflict"},
		{"put table/totals/a/1 covey-revision=$covey-revision", "two", ""},
		{"put table/totals/a/1 covey-revision=999999", "three", "Conflict"},
		{"get table/totals/a/1 covey-offset=1 covey-length=1", "", "two covey-size=3"},
		{"put table/totals/a/2 color=red", "", ""},
		{"get table/totals/a/2", "", "covey-size=0"},
		{"put table/totals/b", "other", ""},
		{"list table/totals/a/", "", "a/1=two a/2="},
		{"list table/totals/ covey-max=1", "", "a/1=two next=a/1"},
		{"list table/totals/ covey-after=a/2", "", "b=other"},
		{"delete table/totals/b covey-revision=999999", "", "Conflict"},
		{"delete table/totals/b", "", ""},
		{"delete table/totals/b", "", ""},
		{"put table/totals/large", strings.Repeat("x", 64<<10+1), "TooLarge"},
		{"put table/totals/", "no key", "InvalidRequest"},
		{"put table/totals/c covey-ttl=soon", "", "InvalidRequest"},
		{"upload table/totals/c", "part", "InvalidRequest"},
		{"get table/missing/a", "", "NotFound"},
		{"get queue/orders/a", "", "InvalidRequest"},

		{"put bucket/files/a.txt type=text/plain color=red", "0123456789", ""},
		{"get bucket/files/a.txt", "", "0123456789 color=red covey-size=10 type=text/plain"},
		{"get bucket/files/a.txt covey-offset=8 covey-length=5", "", "89 color=red covey-size=10 type=text/plain"},
		{"put bucket/files/a.txt covey-revision=0", "again", "Conflict"},
		{"upload bucket/files/b.txt covey-part=1", strings.Repeat("x", frame.PartSize), ""},
		{"get bucket/files/b.txt", "", "NotFound"},
		{"put bucket/files/b.txt covey-part=2 covey-upload=$covey-upload", "end", ""},
		{fmt.Sprint("get bucket/files/b.txt covey-offset=", frame.PartSize-1), "", fmt.Sprint("xend covey-size=", frame.PartSize+3)},
		{"list bucket/files/", "", "a.txt= b.txt="},
		{"delete bucket/files/a.txt", "", ""},
		{"get bucket/files/a.txt", "", "NotFound"},

		{"put " + cart, `{"items":["<seed>",1.5,true,null],"placed":3}`, ""},
		{`get table/carts/{"placed":3,"buyer":"ann"}`, "", `{"buyer":"ann","items":["<seed>",1.5,true,null],"placed":3} covey-size=59 type=application/json`},
		{"list table/carts/", "", `{"buyer":"ann","placed":3}={"buyer":"ann","items":["<seed>",1.5,true,null],"placed":3}`},
		{"list table/carts/ann", "", "InvalidRequest"},
		{"put " + cart, `{"buyer":"bob"}`, "InvalidRequest"},
		{"put " + cart, `[]`, "InvalidRequest"},
		{"put " + cart + " covey-revision=0", `{}`, "InvalidRequest"},
		{"get table/carts/ann", "", "InvalidRequest"},
		{`get table/carts/{"buyer":"ann","placed":"3"}`, "", "InvalidRequest"},
		{"delete " + cart, "", ""},
		{"get " + cart, "", "NotFound"},

		{"send queue/orders covey-dedup=17 color=red", "first", ""},
		{"send queue/orders covey-dedup=17", "repeated", ""},
		{"send queue/orders", "second", ""},
		{"send topic/news", "hatched", ""},
		{"send queue/missing", "", "NotFound"},
		{"send table/totals", "", "InvalidRequest"},

		{"invoke other", "ping", "ping"},
		{"invoke other:live", "ping", "ping"},
		{"invoke other", "fail", "NoWings"},
		{"invoke missing", "", "NotFound"},
		{"submit other", "later", ""},
		{"submit missing", "", "NotFound"},
		{"submit other covey-priority=urgent", "", "InvalidRequest"},
		{"submit other covey-replace=true", "", "InvalidRequest"},
		{"submit other covey-group=..", "", "InvalidRequest"},
		{"submit other covey-group=" + strings.Repeat("g", 257), "", "InvalidRequest"},
		{"submit other covey-delay=32000000000", "", "InvalidRequest"},
		{"send topic/news covey-group=acme", "", "InvalidRequest"},
		{"fly other", "", "UnknownOperation"},
	}
}

// Orders lists the messages that [Check] leaves in queue/orders.
func Orders() []string { return []string{"first", "second"} }

// Other is the function "other". It returns its payload, unless that tells it to fail or to fan out.
func Other(ctx context.Context, payload []byte) ([]byte, error) {
	if string(payload) == "fan out" {
		return fanOut(ctx)
	}
	if strings.HasPrefix(string(payload), "fail") {
		return nil, covey.Final(covey.Errorf("NoWings", "it cannot fly"))
	}
	return payload, nil
}

// Check makes all calls in order, and returns an error for each reply that breaks the contract.
func Check(ctx context.Context, call Call) error {
	var errs []error
	latest := map[string]string{}
	for _, s := range steps() {
		words := strings.Fields(s.call)
		attributes := map[string]string{}
		for _, pair := range words[2:] {
			name, value, _ := strings.Cut(pair, "=")
			if earlier, ok := strings.CutPrefix(value, "$"); ok {
				value = latest[earlier]
			}
			attributes[name] = value
		}
		body, reply, err := call(ctx, words[0], words[1], attributes, []byte(s.payload))
		maps.Copy(latest, reply)
		if got := describe(words[0], body, reply, err); got != s.want {
			errs = append(errs, errors.Join(fmt.Errorf("%s: got %.200q, want %q", s.call, got, s.want), err))
		}
	}
	return errors.Join(errs...)
}

// describe leaves out the ids, revisions and times, which differ from run to run.
func describe(op string, body []byte, reply map[string]string, err error) string {
	var typed interface{ Typed() (string, string) }
	if errors.As(err, &typed) {
		errorType, _ := typed.Typed()
		return errorType
	} else if err != nil {
		return "an error without a type"
	}
	var words []string
	switch op {
	case frame.OpList:
		var page frame.ItemPage
		_ = json.Unmarshal(body, &page) // an empty page breaks the contract too
		for _, i := range page.Items {
			words = append(words, i.Key+"="+string(i.Value))
		}
		if page.Next != "" {
			words = append(words, "next="+page.Next)
		}
	case frame.OpGet:
		words = append(words, string(body))
		for _, name := range slices.Sorted(maps.Keys(reply)) {
			if reply[name] != "" && !regexp.MustCompile(`^covey-(revision|modified)$`).MatchString(name) {
				words = append(words, name+"="+reply[name])
			}
		}
	case frame.OpSend, frame.OpSubmit:
		if reply[frame.OptionID] == "" {
			words = append(words, "no id")
		}
	default:
		words = append(words, string(body))
	}
	return strings.TrimSpace(strings.Join(words, " "))
}
