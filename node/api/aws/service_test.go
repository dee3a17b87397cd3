package aws

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

const formType = "application/x-www-form-urlencoded"

type echo struct {
	Data  []byte            `json:"Data,omitzero" query:"Data"`
	Count *int64            `json:"Count,omitzero" query:"Count"`
	List  []string          `json:"List,omitzero" query:"List.member"`
	Map   map[string]string `json:"Map,omitzero" query:"Tag,Key,Value"`
}

func (e echo) Validate(c *Check) { c.Length("List", len(e.List), 0, 2) }

// post sends a request to the service "echo", or to one that is not supported.
func post(t *testing.T, service, contentType, target, body string) *httptest.ResponseRecorder {
	t.Helper()
	s, err := NewServer(zerolog.Nop(), prometheus.NewRegistry(), &Service{Needs: map[string]permission.Action{"Echo": ""}, Invalid: ErrValidation, CBOR: true, Model: Model{
		Name: "echo", Target: "V1", Namespace: "ns",
		Operations: map[string]Operation{"Echo": Bind(func(_ context.Context, _ *Request, in *echo) (*echo, error) { return in, nil })},
	}})
	if err != nil {
		t.Fatal(err)
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader(body))
	r.Header = http.Header{
		"Authorization": {"AWS4-HMAC-SHA256 Credential=K/20261218/us-east-1/" + service + "/aws4_request,"},
		"Content-Type":  {contentType}, "X-Amz-Target": {target},
	}
	s.Mount(Mux{service: http.HandlerFunc(Unsupported)}, func(_ *http.Request, _ string, read func() ([]byte, error)) (auth.Principal, []byte, error) {
		body, err := read()
		return auth.Principal{}, body, err
	})[service].ServeHTTP(w, r)
	return w
}

func TestResponsesUseTheProtocolOfTheRequest(t *testing.T) {
	t.Parallel()
	const jsonType, cborType = string(json11), string(cbor11)
	for _, c := range []struct {
		name, service, contentType, target, body string
		status                                   int
		want                                     string
	}{
		{"JSON", "echo", jsonType, "V1.Echo", `{"Count":0,"Data":"/w==","New":1}`, 200, `{"Data":"/w==","Count":0}`},
		{"CBOR of indefinite length", "echo", cborType, "V1.Echo", "\xbf\x64Data\x41\xff\xff", 200, "\xa1\x64Data\x41\xff"},
		{
			"form", "echo", formType, "", "List.member.10=%3C&List.member.2=a&Tag.1.Key=k&Tag.1.Value=v&Count=0&Action=Echo", 200,
			"<EchoResult><Count>0</Count><List><member>a</member><member>&lt;</member></List><Tag><Key>k</Key><Value>v</Value></Tag></EchoResult>",
		},
		{"another service's prefix", "echo", jsonType, "V2.Echo", "{}", 400, "echo operation V2.Echo"},
		{"no prefix", "echo", jsonType, "Echo", "{}", 400, "UnknownOperationException"},
		{"unknown action", "echo", formType, "", "Action=echo", 400, "<Code>InvalidAction</Code>"},
		{"unknown service", "iam", formType, "", "Action=Echo", 400, "iam operation Echo.</Message>"},
		{"EC2", "ec2", formType, "", "Action=RunInstances", 400, "<Response><Errors><Error>"},
		{"error in CBOR", "echo", cborType, "V1.Other", "", 400, "\x66__type"},
		{"the model's limit", "echo", jsonType, "V1.Echo", `{"List":["a","b","c"]}`, 400, "List has length 3"},
		{"bad number", "echo", formType, "", "Action=Echo&Count=x", 400, "malformed: Count"},
		{"too many values", "echo", jsonType, "V1.Echo", `{"List":[` + strings.Repeat(`"",`, maxValues) + `""]}`, 400, "10000 values"},
		{"too many parameters", "echo", formType, "", "Action=Echo" + strings.Repeat("&a=b", maxValues), 400, "the limit is 1000"},
	} {
		if w := post(t, c.service, c.contentType, c.target, c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: %d %q, want %d %q", c.name, w.Code, w.Body, c.status, c.want)
		}
	}
}

func FuzzForm(f *testing.F) {
	f.Add("List=x&List.member=y&Tag=z&.=.&..=")
	f.Add("Tag.1.Value.a=b&Tag.2=&Data=*&" + strings.Repeat("a.", 100))
	f.Fuzz(func(t *testing.T, text string) {
		if w := post(t, "echo", formType, "", "Action=Echo&"+text); w.Code >= 500 {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}
