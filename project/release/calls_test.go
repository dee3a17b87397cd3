package release

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestARouteBecomesACurlCommand(t *testing.T) {
	t.Parallel()
	domains := []wire.Domain{{Name: "new.example"}, {Name: "shop.example", Expires: time.Unix(1, 0)}}
	for want, spec := range map[string]wire.TriggerSpec{
		"curl https://shop.example/":                                                                                         {Route: route.Default, Auth: "public", Domains: []string{"shop.example"}},
		"curl -H 'X-Key: CREDENTIALS' https://shop.example/":                                                                 {Route: route.Default, Authorizer: "a", AuthorizerIdentity: []string{"header:X-Key"}, Domains: []string{"shop.example"}},
		"curl --cacert <(covey cluster ca) -H 'Host: new.example' https://node:7070/":                                        {Route: "GET /{path*}", Auth: "public", Domains: []string{"new.example"}},
		"curl --cacert <(covey cluster ca) -X POST -H 'Content-Type: application/json' -d '{}' https://node:7070/app/shop/a": {Route: "POST /a", Auth: "public"},
		"curl --cacert <(covey cluster ca) -X PUT" + tokenHeader + " https://node:7070/app/shop/orders/ID":                   {Route: "PUT /orders/{id}"},
		"npx wscat --ca <(covey cluster ca) -c 'wss://node:7070/app/shop/chat?key=CREDENTIALS'": {
			Route: "GET /chat", Websocket: true, Authorizer: "check", AuthorizerIdentity: []string{"query:key"},
		},
	} {
		if got := callRoute("https://node:7070", "shop", spec, domains); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
