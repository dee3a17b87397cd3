package api

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

// The expected values in this file come from these public records of AWS itself.
const (
	// github.com/localstack/localstack at 8b9a79f0, tests/aws/services/apigateway/test_apigateway_lambda.py and its snapshot.
	proxyRecord    = "LocalStack's test_lambda_aws_proxy_integration"
	responseRecord = "LocalStack's test_aws_proxy_response_payload_format_validation"
	binaryRecord   = "LocalStack's test_aws_proxy_binary_response"
	// The same repository, tests/aws/services/lambda_/test_lambda.py and its snapshot.
	formRecord   = "LocalStack's test_lambda_url_form_payload"
	streamRecord = "LocalStack's test_lambda_url_echo_invoke"
	// github.com/hotsock/voker at 59c7289a, vokerhttp/testdata.
	ingressRecord = "voker's captured events"
	// No record was found for what cites this.
	awsGuide = "API Gateway's developer guide"
)

// newGateway serves public routes with common settings. Their function returns *output.
func newGateway(t *testing.T, settings string, routes ...string) (g *guarded, output *string) {
	g = &guarded{node: newFakeNode(t)}
	g.Server = newServer(t, g.node)
	for i, route := range routes {
		g.route(t, fmt.Sprint("r", i), fmt.Sprintf(`"route":%q,"auth":"public",%s`, route, settings))
	}
	output = new(`{"statusCode":200}`)
	g.node.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		g.served = new(*req)
		g.served.Body = append([]byte{}, req.Body...)
		resp := answer(req, []byte(*output))
		resp.ContentType = "application/octet-stream" // as aws-lambda-go labels a lambda.Handler's result
		return resp, nil
	}
	return g, output
}

func TestEventsAreThoseOfTheRoutesGateway(t *testing.T) {
	t.Parallel()
	const (
		rest, v2, v1, url = `"gateway":"rest"`, `"gateway":"http"`, `"gateway":"http","payload":"1.0"`, `"gateway":"url"`
		binary            = rest + `,"binary_types":["image/*","application/octet-stream"]`
		paths, body       = `[resource,path,pathParameters.proxy]`, `[body,isBase64Encoded]`
		v2Paths           = `[rawPath,requestContext.http.path]`
		query             = "/q?n=one&n=two&plus=a+b&escaped=a%2Bb&empty="
		report            = "github.com/"
		ourRule           = "docs/internals/platforms.md"
	)
	for _, c := range []struct{ source, settings, target, contentType, fields, want string }{
		{proxyRecord, rest, "/value/", "", paths, `["/{proxy+}","/value/","value"]`},
		{proxyRecord, rest, "/value//more", "", paths, `["/{proxy+}","/value//more","value//more"]`},
		{proxyRecord, rest, "//value", "", paths, `["/{proxy+}","/value","value"]`},
		{proxyRecord, rest, "//files", "", paths, `["/files","/files"]`},
		{proxyRecord, rest, "/a%2Bb@c/a+b@c", "", paths, `["/{proxy+}","/a%2Bb@c/a+b@c","a%2Bb@c/a+b@c"]`},
		{report + "aws/aws-sam-cli/issues/1495", rest, "/files/", "", paths, `["/files","/files/"]`},
		{ingressRecord, rest, "/a%20b", "", paths, `["/{proxy+}","/a%20b","a%20b"]`},
		{ingressRecord, rest, query, "", `[queryStringParameters,multiValueQueryStringParameters.n]`, `[{"empty":"","escaped":"a+b","n":"two","plus":"a b"},["one","two"]]`},
		{ingressRecord, rest, "/h", "", `[headers.X-Twice,multiValueHeaders.X-Twice,headers.Cookie,cookies]`, `["2",["1","2"],"a=1; b=2"]`},
		{report + "aws/aws-sam-cli/issues/2420", binary, "/b", "application/octet-stream", body, `["dGV4dA==",true]`},
		{awsGuide, binary, "/b", "Image/PNG; x=y", body, `["dGV4dA==",true]`},
		{awsGuide, binary, "/b", "application/pdf", body, `["text",false]`},
		{awsGuide, rest + `,"binary_types":["*/*"]`, "/b", "", body, `["dGV4dA==",true]`},

		{ingressRecord, v2, "/a%20b", "", v2Paths, `["/a b","/a b"]`},
		{ingressRecord, v2, query, "", `queryStringParameters`, `{"empty":"","escaped":"a+b","n":"one,two","plus":"a b"}`},
		{ingressRecord, v2, "/h", "", `[headers.x-twice,headers.cookie,cookies]`, `["1,2",["a=1","b=2"]]`},
		{report + "aws-powertools/powertools-lambda-python/issues/1098", v2, "/a%20b", "", `pathParameters.proxy`, `"a b"`},
		{report + "localstack/localstack/issues/8170", v2, "//files", "", `routeKey`, `"ANY /files"`},
		{report + "storacha/w3infra/pull/166", v2, "/files/", "", `routeKey`, `"ANY /{proxy+}"`},
		{report + "middleapi/standard-server/pull/93", v1, "/a%20b", "", `path`, `"/a b"`},
		{awsGuide, v1, query, "", `[version,multiValueQueryStringParameters.n,multiValueHeaders.X-Twice]`, `["1.0",["one","two"],["1","2"]]`},

		{ingressRecord, url, "/a%20b", "", v2Paths, `["/a%20b","/a b"]`},
		{ingressRecord, url, "/h", "", `[headers.x-twice,headers.cookie,cookies]`, `["1,2","a=1; b=2",["a=1","b=2"]]`},
		{report + "adamchainz/apig-wsgi/issues/376", url, "/admin/", "", v2Paths, `["/admin/","/admin"]`},
		{formRecord, url, "/b", "multipart/form-data; boundary=x", body, `["dGV4dA==",true]`},
		{streamRecord, url, "/b", "text/plain", body, `["text",false]`},

		{awsGuide, url + `,"event_route":"$default"`, "/map/1.png", "", `[rawPath,routeKey,pathParameters]`, `["/map/1.png","$default"]`},
		{awsGuide, rest + `,"event_route":"ANY /{all+}"`, "/files", "", `[resource,pathParameters]`, `["/{all+}",{"all":"files"}]`},

		{ourRule, v2, "/a%3Fb%23c%2561%0A%20", "", `rawPath`, `"/a%3Fb%23c%2561%0A%20"`},
		{ourRule, rest, "///files", "", `[requestContext.path,headers.X-Forwarded-Prefix]`, `["/files","/app/default"]`},
		{ourRule, `"payload":"1.0"`, "/a%20b/", "", paths, `["/{proxy+}","/a%20b/","a b/"]`},
	} {
		g, _ := newGateway(t, c.settings, "/files", "/{proxy+}")
		header := []string{"X-Twice", "1", "X-Twice", "2", "Cookie", "a=1; b=2", "Content-Type", c.contentType}
		if w := doRepeating(g.Server, c.target, header); w != http.StatusOK {
			t.Errorf("%s with %s: status %d", c.target, c.settings, w)
		} else if got := gjson.GetBytes(g.served.Body, c.fields).Raw; got != c.want {
			t.Errorf("%s with %s: got %s, but %s has %s", c.target, c.settings, got, c.source, c.want)
		}
	}
}

func TestAnAuthorizerAndItsFunctionSeeTheSameEventRoute(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	g.answers(`{"isAuthorized": true}`)
	g.route(t, "wide", `"route":"POST /wide/{rest+}","event_route":"ANY /{proxy+}","gateway":"http","authorizer":"idem"`)
	if w := do(g.Server, "POST", "/app/default/wide/a/b", "own", ""); w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	const fields, want = `[routeKey,pathParameters]`, `["ANY /{proxy+}",{"proxy":"wide/a/b"}]`
	if asked, served := g.asked.Get(fields).Raw, gjson.GetBytes(g.served.Body, fields).Raw; asked != want || served != want {
		t.Errorf("the authorizer got %s, and the function %s", asked, served)
	}
}

// doRepeating posts a short text to the app, with headers whose names may repeat, and returns the status.
func doRepeating(s http.Handler, target string, header []string) int {
	return do(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < len(header); i += 2 {
			r.Header.Add(header[i], header[i+1])
		}
		s.ServeHTTP(w, r)
	}), "POST", "/app/default"+target, "", "text").Code
}

func TestRESTResponseIsDecodedIfTheClientAcceptsABinaryType(t *testing.T) {
	t.Parallel()
	for types, accepts := range map[string]map[string]bool{
		``: {"image/png": false},
		`"image/png","*/test"`: {
			"image/png": true, "image/png,image/*,*/*;q=0.8": true, "image/webp,image/png": false,
			"image/jpg": false, "image/*": false, "*/test": false, "random/test": false, "*/*": false,
		},
		`"application/*"`: {"application/whatever": true, "application/*": true, "application": false},
		`"*/*"`:           {"text/html": true, "*/*": true}, // from awsGuide
	} {
		g, output := newGateway(t, `"gateway":"rest","binary_types":[`+types+`]`, "/image")
		*output = `{"statusCode":200,"headers":{"Content-Type":"image/png"},"body":"cG5n","isBase64Encoded":true}`
		for accept, decoded := range accepts {
			want := map[bool]string{true: "png", false: "cG5n"}[decoded]
			if got := do(g.Server, "GET", "/app/default/image", "", "", "Accept", accept).Body.String(); got != want {
				t.Errorf("[%s], accepting %s: got %q, but %s has %q", types, accept, got, binaryRecord, want)
			}
		}
	}
}

func TestRESTResponseMergesItsHeaders(t *testing.T) {
	t.Parallel()
	g, output := newGateway(t, `"gateway":"rest"`, "/a")
	*output = `{"statusCode":200,"multiValueHeaders":{"tesT-Multi":["multi"]},"headers":{"test-multi":"solo"}}`
	h := do(g.Server, "GET", "/app/default/a", "", "").Header()
	if got, want := fmt.Sprint(h["Test-Multi"], h["Content-Type"]), "[multi solo] [application/json]"; got != want {
		t.Errorf("got %s, but %s has %s", got, responseRecord, want)
	}
}

func TestOnlyAStreamingRouteForwardsOutputUnread(t *testing.T) {
	t.Parallel()
	const envelope = `{"statusCode":403,"body":"no"}`
	for _, streaming := range []bool{false, true} {
		for _, inChunks := range []bool{false, true} {
			g, output := newGateway(t, fmt.Sprintf(`"gateway":"url","streaming":%t`, streaming), "$default")
			*output = envelope
			whole := g.node.invoke
			g.node.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
				resp, err := whole(ctx, req)
				if inChunks {
					resp.Body = nil
					resp.Stream = io.NopCloser(strings.NewReader(envelope))
				}
				return resp, err
			}
			w := do(g.Server, "GET", "/app/default/", "", "")
			got := fmt.Sprint(w.Code, " ", w.Body, " ", cmp.Or(g.served.Attributes.Get(asserted.Streaming), "false"))
			if want := map[bool]string{false: "403 no false", true: "200 " + envelope + " true"}[streaming]; got != want {
				t.Errorf("in chunks %t: got %s, but %s has %s", inChunks, got, streamRecord, want)
			}
		}
	}
}

func TestBufferedRouteKeepsThePreludeOfAStream(t *testing.T) {
	t.Parallel()
	g, _ := newGateway(t, `"gateway":"url"`, "$default")
	member := &clusterpb.Member{
		Id: testNode, Name: "one", ApiAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
		Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"lambda"},
	}
	g.node.must(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: member}}})
	g.node.must(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{
		App: "default", Name: "page", Config: state.WithDefaults(&clusterpb.VersionConfig{
			Runtime: "lambda", Artifacts: []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: testDigest, Size: 3}},
		}),
	}}})
	do(g.Server, "PUT", "/v1/apps/default/triggers/page", g.node.deployer, `{"function":"page","route":"/page","auth":"public"}`)
	g.node.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, nil)
		resp.Status = http.StatusTeapot
		resp.Attributes = plugins.Attributes{{Name: "Set-Cookie", Value: "a=1"}}
		resp.Stream = io.NopCloser(strings.NewReader("<p>"))
		return resp, nil
	}
	w := do(g.Server, "GET", "/app/default/page", "", "")
	if got := fmt.Sprintf("%d %s %s %s", w.Code, w.Header()["Set-Cookie"], w.Header()["Content-Length"], w.Body); got != "418 [a=1] [3] <p>" {
		t.Errorf("got %s", got)
	}
}

func TestGatewaySettingsMustFitTogether(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	for settings, want := range map[string]string{
		`"binary_types":["image/png"]`:                      "needs gateway rest",
		`"gateway":"rest","binary_types":["png"]`:           "must be a media type",
		`"gateway":"rest","payload":"2.0"`:                  "remove payload",
		`"event_route":"GET /old"`:                          "must match all requests of GET /new",
		`"streaming":true,"format":"raw"`:                   "remove format",
		`"gateway":"http","websocket":true`:                 "neither gateway nor streaming",
		`"authorizer_key_check":"idem"`:                     "set authorizer",
		`"authorizer":"idem","authorizer_key_check":"none"`: "authorizer none",
	} {
		w := do(g.Server, "PUT", "/v1/apps/default/triggers/new", g.node.deployer, `{"function":"echo","route":"GET /new",`+settings+`}`)
		if w.Code == http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", settings, w.Code, w.Body)
		}
	}
}

func TestRequestReachesItsFunctionWholeOrIsRefused(t *testing.T) {
	t.Parallel()
	for _, gateway := range []string{"rest", "http", "url"} {
		g, _ := newGateway(t, `"gateway":"`+gateway+`"`, "/{id}")
		do(g.Server, "GET", "/app/default/1?owner=ann;bob&off=10%&q=caf%E9", "", "", "Name", "caf\xe9")
		const want = `[{"off":"10%","owner":"ann;bob","q":"caf%E9"},"café"]`
		if got := gjson.GetBytes(g.served.Body, `[queryStringParameters,headers.?ame]`).Raw; got != want {
			t.Errorf("%s: got %s, want %s", gateway, got, want)
		}
	}
	g, _ := newGateway(t, `"gateway":"rest","binary_types":["image/png"]`, "/upload")
	g.route(t, "plain", `"route":"/users/{name}","auth":"public"`)
	for _, c := range []struct {
		method, target, contentType string
		want                        int
	}{
		{"POST", "/app/default/upload", "image/png", http.StatusOK},
		{"POST", "/app/default/upload", "image/jpeg", http.StatusUnsupportedMediaType},
		{"POST", "/app/default/users/%EF%BF%BD", "", http.StatusOK},
		{"POST", "/app/default/users/ren%E9", "", http.StatusBadRequest},
		{"POST", "/v1/functions/echo/invocations?qualifier=1;async=true", "", http.StatusBadRequest},
		{"GET", "/v1/apps/default/triggers?function=a%", "", http.StatusBadRequest},
	} {
		if w := do(g.Server, c.method, c.target, g.node.deployer, "\xff", "Content-Type", c.contentType); w.Code != c.want {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
	do(g.Server, "GET", "/app/default/users/ann", "", "", "Name", "caf\xe9")
	if got := g.served.Attributes.Get(asserted.HeaderPrefix + "name"); got != "café" {
		t.Errorf("a header in Latin-1 became %q", got)
	}
}
