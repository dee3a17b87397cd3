package authorizer

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const api = "arn:aws:execute-api:us-east-1:000000000000:shop/$default/"

func policy(statements ...string) string {
	return `{"principalId": "ann", "policyDocument": {"Version": "2012-10-17", "Statement": [` + strings.Join(statements, ",") + `]}}`
}

func rule(effect, resource, more string) string {
	return fmt.Sprintf(`{"Effect": %q, "Action": "execute-api:Invoke", "Resource": [%q]%s}`, effect, resource, more)
}

func TestPolicyIsCheckedAgainstTheCall(t *testing.T) {
	t.Parallel()
	const condition = `, "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}`
	const onAWS = "arn:aws:execute-api:eu-west-1:123456789012:"
	all := rule("Allow", "*", "")
	exceptAdmin := policy(all, rule("Deny", api+"GET/admin", ""), rule("Deny", api+"*/admin/*", ""))
	for _, c := range []struct {
		answer, call string
		want         bool
	}{
		{`{"isAuthorized": true}`, "GET /a", true},
		{`{"isAuthorized": false}`, "GET /a", false},
		{`{"isAuthorized": true, "policyDocument": {}}`, "GET /a", false},
		{`{"isAuthorized": true, "errorMessage": "Unauthorized"}`, "GET /a", false},
		{`{"PolicyDocument": {"Statement": {"effect": "Allow", "action": ["execute-api:*"], "resource": "*", "Condition": null}}}`, "GET /a", true},
		{policy(), "GET /a", false},
		{policy(rule("Allow", api+"GET/a b", "")), "GET /a%20b", true},
		{policy(rule("Allow", api+"GET/", "")), "GET ", true},
		{policy(rule("Allow", api+"GET/a", "")), "GET /b", false},
		{policy(rule("Allow", api+"GET/a", "")), "POST /a", false},
		{policy(rule("Allow", api+"GET/a", "")), "GET /A", false},
		{policy(all, rule("Deny", onAWS+"a1b2c3/$default/*/admin", "")), "GET /admin", false},
		{policy(all, rule("Deny", onAWS+"a1b2c3/$default/*/admin", "")), "GET /a", true},
		{policy(all, rule("Deny", onAWS+"*/admin", "")), "GET /admin", false},
		{policy(rule("Allow", onAWS+"*", "")), "GET /a", false},
		{policy(rule("Allow", strings.Replace(api, "shop", "office", 1)+"*", "")), "GET /a", false},
		{policy(`{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}`), "GET /a", false},
		{policy(rule("Allow", "*", condition)), "GET /a", false},
		{policy(rule("allow", "*", "")), "GET /a", false},
		{policy(all, rule("Deny", api+"GET/b", condition)), "GET /a", false},
		{policy(all, `{"Effect": "Deny", "Action": "*", "NotResource": "x"}`), "GET /a", false},
		{exceptAdmin, "GET /administrator", true},
		{exceptAdmin, "GET /admin", false},
		{exceptAdmin, "HEAD /admin", false},
		{exceptAdmin, "GET /Admin/", false},
		{exceptAdmin, "GET /%61dmin", false},
		{exceptAdmin, "GET //admin;x", false},
		{exceptAdmin, "PUT /admin%2Fusers", false},
		{exceptAdmin, `PUT /admin\users`, false},
	} {
		a, err := Parse([]byte(c.answer))
		if err != nil {
			t.Fatalf("%s: %v", c.answer, err)
		}
		words := strings.Split(c.call, " ")
		if got := a.Allows(Call{App: "shop", Method: words[0], Path: words[1]}); got != c.want {
			t.Errorf("%s allows %s: %v", c.answer, c.call, got)
		}
	}
}

func TestAnswerWithoutADecisionIsInvalid(t *testing.T) {
	t.Parallel()
	for _, answer := range []string{
		``, `null`, `true`, `{}`, `{"isAuthorized": "true"}`, `{"isAuthorized": true, "context": "secret"}`, policy(`{"Effect": ["Allow"]}`),
		`{"isAuthorized": false, "isAuthorized": true}`, `{"isAuthorized": false, "IsAuthorized": true}`, policy(rule("Deny", "*", `, "effect": "Allow"`)),
		`{"policyDocument": {"Statement": [], "statement": []}}`, `{"isAuthorized": true, "context": {"claims": {"secret": 1, "secret": 2}}}`,
		`{"isAuthorized": true, "principalId": "ann\ud800"}`,
		`{"isAuthorized": true, "context": {"a": "` + strings.Repeat("secret", MaxAnswer) + `"}}`,
	} {
		if _, err := Parse([]byte(answer)); !errors.Is(err, ErrAnswer) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.100s: %v", answer, err)
		}
	}
}

func TestWildcardsMatchAsARegularExpressionDoes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		pattern, text := rapid.StringMatching(`[aä*?]{0,6}`).Draw(t, "pattern"), rapid.StringMatching(`[aä*]{0,6}`).Draw(t, "text")
		want := regexp.MustCompile("^" + strings.NewReplacer("*", ".*", "?", ".").Replace(pattern) + "$").MatchString(text)
		if matches(pattern, text) != want {
			t.Fatalf("want %v", want)
		}
	})
}

func TestIdentityMustBeThereOnce(t *testing.T) {
	t.Parallel()
	header := http.Header{"X-Key": {"a"}, "X-Twice": {"a", "b"}, "X-Alike": {"a"}, "X_alike": {"b"}}
	for sources, want := range map[string]string{
		"header:x-key query:one": "[a 1] <nil>",
		"header:X-Twice":         "the header X-Twice, once",
		"header:X-Alike":         "the header X-Alike, once",
		"query:two":              "the query parameter two, once",
		"query:One":              "the query parameter One, once",
	} {
		if got := fmt.Sprint(Identify(strings.Fields(sources), header, "one=1&two=1&two=2")); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", sources, got, want)
		}
	}
	for _, query := range []string{"k=b;c&k=a", "k=b%zz&k=a", "k=a&K=b", "k=a&k[]=b", "k=%ff"} {
		if got, err := Identify([]string{"query:k"}, nil, query); err == nil {
			t.Errorf("%s identifies %s", query, got)
		}
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add(policy(rule("Allow", "*", ""), rule("Deny", api+"*/a?", "")))
	f.Fuzz(func(t *testing.T, output string) {
		a, err := Parse([]byte(output))
		if err == nil && a.Allows(Call{App: "shop", Method: "GET", Path: "/a"}) && !strings.Contains(output, "true") && len(a.statements) == 0 {
			t.Errorf("%s allows a call", output)
		}
	})
}
