package notify

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestValuesAreEscapedForTheContentType(t *testing.T) {
	t.Parallel()
	e := Event{ID: "e1", Attributes: map[string]string{"type": "paid"}, Body: []byte(`{"name":"A \"b\" & c","total":12.50,"tags":["{{id}}"]}`)}
	for _, c := range []struct{ contentType, template, want string }{
		{"text/plain", "{{ id }} {{type}} {{data.total}} {{data.tags.0}} [{{data.none}}]", "e1 paid 12.50 {{id}} []"},
		{"application/json", `{"a":"\"{{data.name}}","b":{{data.total}}}`, `{"a":"\"A \"b\" \u0026 c","b":12.50}`},
		{"application/ld+json; charset=utf-8", `[{{id}},{{data.tags}},{{attributes.none}}]`, `["e1",["{{id}}"],null]`},
		{"application/json", "{{data}}", string(e.Body)},
		{"text/html", "<p>{{data.name}}", "<p>A &#34;b&#34; &amp; c"},
		{"application/x-www-form-urlencoded", "Body={{data.name}}", "Body=A+%22b%22+%26+c"},
	} {
		if got, err := e.render(c.template, c.contentType); got != c.want || err != nil || checkTemplate(c.template) != nil {
			t.Errorf("%s as %s: got %s, %v", c.template, c.contentType, got, err)
		}
	}
}

func TestTemplatesAreBounded(t *testing.T) {
	t.Parallel()
	for _, template := range []string{"{{range 99}}", "{{data.@pretty}}", "{{data.*}}", "{{data", strings.Repeat("{{id}}", maxPlaceholders+1)} {
		if checkTemplate(template) == nil {
			t.Errorf("%s was accepted", template)
		}
	}
	e := Event{Body: make([]byte, maxRendered)}
	if _, err := e.render("{{data}}{{data}}", ""); !errors.Is(err, ErrUndeliverable) {
		t.Errorf("oversized result: %v", err)
	}
}

func FuzzPayloadCannotChangeTheStructure(f *testing.F) {
	for _, seed := range []string{"", `","x":"`, `{"a":"\\"}`, "\xff", ` 1e9 `, `{"a":false}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		text, err := (&Event{Body: body}).render(`{"a":"{{data}}","b":{{data}},"c":{{data.a}}}`, "application/json")
		var fields map[string]json.RawMessage
		if err == nil && (json.Unmarshal([]byte(text), &fields) != nil || len(fields) != 3) {
			t.Errorf("%q became %s", body, text)
		}
	})
}
