package route_test

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/events/route"
)

func TestAWiderRouteSeesItsOwnParameters(t *testing.T) {
	t.Parallel()
	given := map[string]string{"id": "a%2Fb", "rest": "1/2.png"}
	for _, c := range []struct{ origin, own, want string }{
		{"$default", "GET /{rest*}", "map[] true"},
		{"ANY /{proxy+}", "GET /tiles/{rest+}", "map[proxy:tiles/1/2.png] true"},
		{"ANY /{proxy+}", "ANY /tiles/{missing*}", "map[proxy:tiles] true"},
		{"GET /{kind}/{id}", "GET /birds/{id}", "map[id:a%2Fb kind:birds] true"},
		{"POST /{id}", "GET /{id}", "map[] false"},
		{"ANY /{id}", "ANY /{rest+}", "map[] false"},
		{"ANY /a/{id}", "ANY /b/{id}", "map[] false"},
		{"ANY /a/{id}", "ANY /a", "map[] false"},
		{"ANY /a", "ANY /a/{id}", "map[] false"},
		{"ANY /a", "$default", "map[] false"},
	} {
		if got := fmt.Sprint(route.AsSeenBy(c.origin, c.own, given)); got != c.want {
			t.Errorf("%s behind %s: got %s, want %s", c.origin, c.own, got, c.want)
		}
	}
}
