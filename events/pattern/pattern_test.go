package pattern_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/pattern"
)

// event is the example from AWS's documentation.
const event = `{
  "version": "0",
  "id": "6a7e8feb-b491-4cf7-a9f1-bf3703467718",
  "detail-type": "EC2 Instance State-change Notification",
  "source": "aws.ec2",
  "account": "111122223333",
  "time": "2017-12-22T18:43:48Z",
  "region": "us-west-1",
  "resources": ["arn:aws:ec2:us-west-1:123456789012:instance/i-1234567890abcdef0"],
  "detail": {
    "instance-id": "i-1234567890abcdef0", "state": "terminated",
    "c-count": 5, "x-limit": 301.8, "source-ip": "10.0.0.33", "nothing": null, "empty": "",
    "owner": 9007199254740993, "path": "dir/lib/a.PNG", "tags": [],
    "employees": [{"first": "Anna", "last": "Smith"}, {"first": "Peter", "last": "Jones", "left": true}]
  }
}`

func ExampleParse() {
	p, err := pattern.Parse([]byte(`{"source": ["shop"], "detail": {"total": [{"numeric": [">", 100]}]}}`))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(p.Match([]byte(`{"source": "shop", "detail": {"total": 120, "currency": "EUR"}}`)))
	fmt.Println(p.Match([]byte(`{"source": "shop", "detail": {"total": 80}}`)))
	_, err = pattern.Parse([]byte(`{"source": "shop"}`))
	fmt.Println(err)
	// Output:
	// true <nil>
	// false <nil>
	// event pattern: source: must be a list of values or conditions, such as ["a", {"prefix": "b"}], or an object
}

func TestPatternsMatchAsOnAWS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, pattern string
		want          bool
	}{
		{"fields are and, values are or", `{"source": ["aws.ec2", "x"], "detail": {"state": ["running", "terminated"]}}`, true},
		{"one field differs", `{"source": ["aws.ec2"], "detail": {"state": ["running"]}}`, false},
		{"arrays intersect", `{"resources": ["x", "arn:aws:ec2:us-west-1:123456789012:instance/i-1234567890abcdef0"]}`, true},
		{"null is not the empty string", `{"detail": {"nothing": [""]}}`, false},
		{"null", `{"detail": {"nothing": [null]}}`, true},
		{"empty string", `{"detail": {"empty": [""]}}`, true},
		{"absent is not null", `{"detail": {"none": [null]}}`, false},
		{"a number is not a string", `{"detail": {"c-count": ["5"]}}`, false},
		{"numbers compare by value", `{"detail": {"c-count": [5.0], "x-limit": [3.018e2]}}`, true},
		{"large ids keep their digits", `{"detail": {"owner": [9007199254740992]}}`, false},
		{"large ids are found", `{"detail": {"owner": [9007199254740993]}}`, true},
		{"prefix", `{"time": [{"prefix": "2017-12-22"}]}`, true},
		{"suffix is case-sensitive", `{"detail": {"path": [{"suffix": ".png"}]}}`, false},
		{"suffix that ignores case", `{"detail": {"path": [{"suffix": {"equals-ignore-case": ".png"}}]}}`, true},
		{"prefix that ignores case", `{"detail": {"path": [{"prefix": {"equals-ignore-case": "DIR/"}}]}}`, true},
		{"equals that ignores case", `{"source": [{"equals-ignore-case": "AWS.EC2"}]}`, true},
		{"wildcard", `{"detail": {"path": [{"wildcard": "dir/*.PNG"}]}}`, true},
		{"anything but a wildcard", `{"detail": {"path": [{"anything-but": {"wildcard": "*/lib/*"}}]}}`, false},
		{"numeric range", `{"detail": {"c-count": [{"numeric": [">", 0, "<=", 5]}]}}`, true},
		{"numeric on a string", `{"account": [{"numeric": [">", 0]}]}`, false},
		{"network", `{"detail": {"source-ip": [{"cidr": "10.0.0.0/24"}]}}`, true},
		{"anything but a list", `{"detail": {"state": [{"anything-but": ["stopped", "overloaded"]}]}}`, true},
		{"anything but needs the field", `{"detail": {"none": [{"anything-but": "x"}]}}`, false},
		{"anything but, for numbers", `{"detail": {"x-limit": [{"anything-but": [100, 301.8]}]}}`, false},
		{"exists", `{"detail": {"state": [{"exists": true}]}}`, true},
		{"an object is not a leaf", `{"detail": [{"exists": true}]}`, false},
		{"an empty array is not a leaf", `{"detail": {"tags": [{"exists": false}]}}`, true},
		{"absent below an absent object", `{"none": {"at": {"all": [{"exists": false}]}}}`, true},
		{"absent or one of", `{"detail": {"none": [{"exists": false}, "a"]}}`, true},
		{"one element has both", `{"detail": {"employees": {"first": ["Anna"], "last": ["Smith"]}}}`, true},
		{"two elements together", `{"detail": {"employees": {"first": ["Anna"], "last": ["Jones"]}}}`, false},
		{"no element may have it", `{"detail": {"employees": {"left": [{"exists": false}]}}}`, false},
		{"this element does not have it", `{"detail": {"employees": {"first": ["Anna"], "left": [{"exists": false}]}}}`, true},
		{"or", `{"$or": [{"source": ["x"]}, {"detail": {"c-count": [5]}}], "account": ["111122223333"]}`, true},
		{"or, neither", `{"$or": [{"source": ["x"]}, {"detail": {"c-count": [6]}}], "account": ["111122223333"]}`, false},
		{"or, with the other field wrong", `{"$or": [{"source": ["aws.ec2"]}, {"id": ["x"]}], "account": ["1"]}`, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p, err := pattern.Parse([]byte(c.pattern))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := p.Match([]byte(event)); err != nil || got != c.want {
				t.Errorf("%s matches: %v, want %v", c.pattern, got, c.want)
			}
		})
	}
}

func TestParseSaysWhereAPatternIsWrong(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pattern, path, reason string }{
		{`["a"]`, "", "must be an object"},
		{`{}`, "", "is empty"},
		{`{"a": {}}`, "a", "is empty"},
		{`{"a": []}`, "a", "empty list"},
		{`{"a": 1}`, "a", "must be a list"},
		{`{"a": ["x"], "a": ["y"]}`, "a", "twice"},
		{`{"a": {"b": ["x", ["y"]]}}`, "a.b[1]", "must be a string, a number"},
		{`{"a": [{"prefix": "x", "suffix": "y"}]}`, "a[0]", "exactly one of"},
		{`{"a": [{"regex": "x"}]}`, "a[0].regex", "use one of prefix"},
		{`{"a": [{"prefix": 1}]}`, "a[0].prefix", "must be a string"},
		{`{"a": [{"prefix": {"suffix": "x"}}]}`, "a[0].prefix", "equals-ignore-case"},
		{`{"a": [{"wildcard": "a**b"}]}`, "a[0].wildcard", "two asterisks"},
		{`{"a": [{"wildcard": "a\\b"}]}`, "a[0].wildcard", "backslash"},
		{`{"a": [{"exists": "yes"}]}`, "a[0].exists", "true or false"},
		{`{"a": [{"cidr": "10.0.0.0"}]}`, "a[0].cidr", "must be a network"},
		{`{"a": [{"numeric": [">", 5, "<", 5]}]}`, "a[0].numeric", "no number"},
		{`{"a": [{"numeric": [">", 5, ">", 6]}]}`, "a[0].numeric", "one or two comparisons"},
		{`{"a": [{"numeric": ["!=", 5]}]}`, "a[0].numeric", "one or two comparisons"},
		{`{"a": [{"anything-but": [1, "x"]}]}`, "a[0].anything-but", "a list of either"},
		{`{"a": [{"anything-but": null}]}`, "a[0].anything-but", "a list of either"},
		{`{"a": [{"anything-but": {"numeric": ["=", 1]}}]}`, "a[0].anything-but", "one of prefix"},
		{`{"a": [{"anything-but": {"prefix": ""}}]}`, "a[0].anything-but.prefix", "non-empty"},
		{`{"$or": [{"a": [1]}]}`, "$or", "at least two objects"},
		{`{"b": {"$or": [{"a": [1]}, 2]}}`, "b.$or[1]", "must be an object"},
		{`{"a": [1]} x`, "", "unexpected data"},
		{strings.Repeat(`{"a":`, 70) + "[1]" + strings.Repeat("}", 70), strings.Repeat("a.", 64) + "a", "nested deeper"},
	} {
		_, err := pattern.Parse([]byte(c.pattern))
		var wrong *pattern.Error
		if !errors.As(err, &wrong) {
			t.Errorf("%s: got %v, want a *pattern.Error", c.pattern, err)
			continue
		}
		if wrong.Path != c.path || !strings.Contains(wrong.Reason, c.reason) {
			t.Errorf("%s: got %q at %q, want %q at %q", c.pattern, wrong.Reason, wrong.Path, c.reason, c.path)
		}
	}
	for _, text := range []string{``, `{`, `{"a": [1`, `{"a" 1}`} {
		if _, err := pattern.Parse([]byte(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func BenchmarkMatch(b *testing.B) {
	p, err := pattern.Parse([]byte(`{"source": ["aws.ec2"], "detail": {"state": [{"anything-but": "running"}], "c-count": [{"numeric": [">", 0]}],
		"source-ip": [{"cidr": "10.0.0.0/24"}], "path": [{"wildcard": "*/lib/*"}]}}`))
	if err != nil {
		b.Fatal(err)
	}
	data := []byte(event)
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	for b.Loop() {
		if ok, _ := p.Match(data); !ok {
			b.Fatal("does not match")
		}
	}
}

func TestWorkHasALimit(t *testing.T) {
	t.Parallel()
	many := `{"a": [` + strings.Repeat("2,", 5000) + `2]}`
	long := `{"a": [` + strings.Repeat("1,", 30_000) + `1]}`
	for _, c := range []struct {
		name, pattern, event string
		want                 error
	}{
		{"many conditions", many, `{"a": [1, 1]}`, nil},
		{"many values", `{"a": [2, 3]}`, long, nil},
		{"both", many, long, pattern.ErrTooMuchWork},
		{"both within anything-but", `{"a": [{"anything-but": [` + strings.Repeat("2,", 5000) + `1]}]}`, long, pattern.ErrTooMuchWork},
		{"many scans of one string", `{"a": [` + strings.Repeat(`{"wildcard": "*y*"},`, 1000) + `1]}`, `{"a": "` + strings.Repeat("x", 60_000) + `"}`, pattern.ErrTooMuchWork},
		{"many alternatives", `{"$or": [` + strings.Repeat(`{"a": {"b": [1]}},`, 250) + `{"c": [1]}]}`, long, pattern.ErrTooMuchWork},
	} {
		p, err := pattern.Parse([]byte(c.pattern))
		if err != nil {
			t.Fatal(err)
		}
		if ok, err := p.Match([]byte(c.event)); ok || !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, %v, want %v", c.name, ok, err, c.want)
		}
	}
}

func TestStoredPatternIsNotJudgedAgain(t *testing.T) {
	t.Parallel()
	nested := func(leaf string) []byte {
		return []byte(strings.Repeat(`{"`+strings.Repeat("a", 1000)+`":`, 70) + leaf + strings.Repeat("}", 70))
	}
	if _, err := pattern.Parse(nested("[1]")); err == nil {
		t.Fatal("the pattern is within the limits")
	}
	p, err := pattern.ParseStored(nested("[1]"))
	if err != nil {
		t.Fatal(err)
	}
	if ok, err := p.Match(nested("1")); !ok || err != nil {
		t.Errorf("the match returned %t, %v", ok, err)
	}
}
