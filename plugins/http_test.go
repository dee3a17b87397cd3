package plugins

import (
	"strings"
	"testing"
)

func TestABodyThatCouldPassForARequestEndsItsConnection(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, method, body string
		upload             *Upload
		closes             bool
	}{
		{name: "no body", method: "GET"},
		{name: "an upgrade", method: "GET", upload: &Upload{}},
		{name: "JSON", method: "POST", body: "{\n\"a\": 1\n}\n"},
		{name: "a body on GET", method: "GET", body: "x", closes: true},
		{name: "a body on DELETE", method: "DELETE", body: "x", closes: true},
		{name: "a request", method: "POST", body: "PUT /admin HTTP/1.1\r\nA: ", closes: true},
		{name: "HTTP/0.9", method: "POST", body: "GET /admin\n\n", closes: true},
		{name: "a streamed body", method: "POST", upload: &Upload{Length: -1}, closes: true},
	} {
		call := NewCall("id", "app", "web", "", []byte(c.body))
		call.Proxied = true
		call.Upload = c.upload
		call.AddAttribute(AttributeMethod, c.method)
		head, _, err := requestHead(&call)
		if err != nil || strings.Contains(string(head), "\r\nConnection: close\r\n") != c.closes {
			t.Errorf("%s: got %q, %v", c.name, head, err)
		}
	}
}
