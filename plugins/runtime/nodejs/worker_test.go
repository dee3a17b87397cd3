package nodejs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationWorkersModule(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := prewarm(t, plugins.ConnConfig{})
	i.load(t, plugins.Setup{Env: plugins.Attributes{{Name: "NAME", Value: "quail"}}, Code: writeDir(t, map[string]string{"index.mjs": `
		import { gzipSync } from 'node:zlib';
		export default {
			__proto__: new Proxy({}, { get: () => () => 'not the handler' }), // as in itty-router
			greeting: 'hello',
			async fetch(request, env, ctx) {
				switch (new URL(request.url).pathname) {
				case '/env': return new Response(this.greeting + ' ' + env.NAME);
				case '/later':
					ctx.waitUntil(Promise.reject(new Error('is only logged')));
					return new Response(null, { status: 204 });
				case '/cookies': return new Response('', { headers: [['set-cookie', 'a=1'], ['set-cookie', 'b=2']] });
				case '/decoded': return new Response('plain', { headers: { 'content-encoding': 'br' } });
				case '/gzip': return new Response(gzipSync('').subarray(0, 2), { headers: { 'content-encoding': 'gzip' } });
				case '/large': return new Response(new Blob(['x'.repeat(2 << 20), 'y']).stream());
				case '/mistake': return 'text';
				}
				return new Response([request.method, request.url, request.headers.get('cf-connecting-ip'), await request.text()].join(' '));
			},
		};`})})
	request := func(path string) (call plugins.Call) {
		call.Body, call.ContentType = []byte("{not JSON"), "application/json"
		if path != "" {
			for name, value := range map[asserted.Name]string{
				"http-method": "PUT", "http-path": path, "http-query": "q=1", "http-host": "a.example", "http-remote": "192.0.2.1",
				"http-header-x-forwarded-proto": "https", "http-header-cf-connecting-ip": "10.0.0.1", "http-header-x-name": "鶉",
			} {
				call.Assert(name, value)
			}
		}
		return call
	}
	for _, c := range []struct {
		path, body string
		status     int
		headers    plugins.Attributes
	}{
		{"/later", "", 204, nil},
		{"", "POST http://localhost/ 127.0.0.1 {not JSON", 200, nil},
		{"//a%2Fb", "PUT https://a.example//a%2Fb?q=1 192.0.2.1 {not JSON", 200, nil},
		{"/env", "hello quail", 200, nil},
		{"/cookies", "", 200, plugins.Attributes{{Name: "set-cookie", Value: "a=1"}, {Name: "set-cookie", Value: "b=2"}}},
		{"/decoded", "plain", 200, nil},
		{"/gzip", "\x1f\x8b", 200, plugins.Attributes{{Name: "content-encoding", Value: "gzip"}}},
		{"/large", strings.Repeat("x", 2<<20) + "y", 200, nil},
	} {
		reply, body, err := i.invoke(t, request(c.path))
		if err != nil {
			t.Fatalf("%s: %v", c.path, err)
		}
		if string(body) != c.body || int(reply.Status) != c.status || !slices.Equal(reply.Attributes, c.headers) {
			t.Errorf("%s: got %d %v %.80q", c.path, reply.Status, reply.Attributes, body)
		}
	}
	if _, _, err := i.invoke(t, request("/mistake")); err == nil || !strings.Contains(err.Error(), "must return a Response") {
		t.Errorf("returning a string: %v", err)
	}
	if i.conn.Serial() {
		t.Error("a Workers module asks for one request at a time")
	}
}

func TestIntegrationWorkersModuleGetsNoForgedHeaderAndDropsNoEvent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := start(t, map[string]string{"index.mjs": `export default {
		fetch: (request) => new Response('user ' + request.headers.get('cf-access-authenticated-user-email')), scheduled() {}, queue() {},
	};`})
	for want, attributes := range map[string]map[asserted.Name]string{
		"user null":                      {"http-method": "GET", "http-header-cf-access-authenticated-user-email": "ann"},
		"scheduled handler does not run": {"scheduled": "2030-01-01T00:00:00Z"},
		"queue handler does not run":     {"event-id": "1"},
	} {
		var call plugins.Call
		call.Assert(asserted.Trigger, "t")
		for name, value := range attributes {
			call.Assert(name, value)
		}
		if _, body, err := i.invoke(t, call); !strings.Contains(fmt.Sprint(string(body), err), want) {
			t.Errorf("got %q, %v, want %q", body, err, want)
		}
	}
}
