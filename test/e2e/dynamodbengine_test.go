package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationDynamoDBOutsideEngineBesideQueuesAndBuckets(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	app := newShopApp(t, "engine")
	engine := startDynalite(t)
	engine.must(t, "CreateTable", object{
		"TableName": "orders", "BillingMode": "PAY_PER_REQUEST",
		"KeySchema":            []object{{"AttributeName": "id", "KeyType": "HASH"}},
		"AttributeDefinitions": []object{{"AttributeName": "id", "AttributeType": "S"}},
	})
	// Dynalite accepts any key, so a proxy insists on the engine's own.
	target, err := url.Parse(engine.url)
	check(t, err)
	guard := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, service := sigv4.Scope(r); id != engine.signer.ID || service != "dynamodb" {
			t.Errorf("the engine got a request for %s with the key %s", service, id)
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	defer guard.Close()
	app.variables["ENGINE"] = guard.Listener.Addr().String()

	s := newShopCluster(t)
	s.do("app limits shop --private-network %s", app.variables["ENGINE"])
	for name, value := range map[string]string{"ENGINE_KEY_ID": engine.signer.ID, "ENGINE_SECRET_KEY": engine.signer.Secret} {
		path := filepath.Join(t.TempDir(), name)
		check(t, os.WriteFile(path, []byte(value), 0o600))
		s.do("secret set shop/%s --from-file %s", name, path)
	}
	s.deploy(app)
	s.do(`invoke shop/order -d {"id":"order-17","total":3}`)

	want := []any{object{"id": object{"S": "order-17"}, "total": object{"N": "3"}}}
	if diff := cmp.Diff(want, engine.must(t, "Scan", object{"TableName": "orders"})["Items"]); diff != "" {
		t.Errorf("the engine's items (-want +got):\n%s", diff)
	}
	s.expect(true, "order-17", "queue receive shop/packing")
	s.expect(true, "order-17", "object list shop/receipts")
}
