package e2e

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// issuer makes JSON Web Tokens without the library that checks them.
type issuer struct{ key *rsa.PrivateKey }

func newIssuer(t *testing.T) issuer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	return issuer{key}
}

func base64URL[T string | []byte](data T) string {
	return base64.RawURLEncoding.EncodeToString([]byte(data))
}

// keys returns its JWKS.
func (i issuer) keys() string {
	return fmt.Sprintf(`{"keys": [{"kty": "RSA", "kid": "one", "e": "AQAB", "n": %q}]}`, base64URL(i.key.N.Bytes()))
}

func (i issuer) sign(t *testing.T, claims string) string {
	t.Helper()
	text := base64URL(`{"alg": "RS256", "kid": "one"}`) + "." + base64URL(claims)
	sum := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(nil, i.key, crypto.SHA256, sum[:])
	check(t, err)
	return text + "." + base64URL(signature)
}

// waysIn returns requests that might reach the function behind POST /items/admin. Public routes surround that one.
func waysIn(app string) (lines []string) {
	for path := range strings.FieldsSeq(`/items/admin /items/admin/ /items/admin// /items/admin/. /items/admin?x=/seen /items/admin;x
		//items/admin /items//admin /./items/admin /items/./admin /items/7/../admin /web/../items/admin /../APP/items/admin
		/items/%61dmin /%69tems/admin /items/%2561dmin /items%2Fadmin /items/admin%2F /items/%2e/admin /web/%2e%2e/items/admin
		/web/..%2Fitems%2Fadmin /items\admin /items/admin%20 /items/admin%00 /items/ADMIN /ITEMS/admin /guarded`) {
		lines = append(lines, "POST /app/APP"+path)
	}
	lines = append(lines, "GET /app/APP/items/admin", "HEAD /app/APP/items/admin", "OPTIONS /app/APP/items/admin", "post /app/APP/items/admin")
	for path := range strings.FieldsSeq(fmt.Sprintf(`//app/APP/items/admin /app//APP/items/admin /%%61pp/APP/items/admin /app/%s/items/admin
		/app/%%%x%s/items/admin /v1/apps/APP/functions/guarded/invocations /v1/functions/APP%%2Fguarded/invocations
		/app/APP/web/../../../v1/apps/APP/functions/guarded/invocations
		/2015-03-31/functions/APP%%2Fguarded/invocations /2021-11-15/functions/APP%%2Fguarded/response-streaming-invocations`,
		strings.ToUpper(app), app[0], app[1:])) {
		lines = append(lines, "POST "+path)
	}
	return strings.Split(strings.ReplaceAll(strings.Join(lines, "\n"), "APP", app), "\n")
}

// testTokens checks the JWT authorizer that the import has made.
func testTokens(t *testing.T, app importedApp, trusted issuer) {
	const claims = `{"iss": "https://login.example.com", "aud": "shop", "sub": "ann", "scope": "read", "exp": 32503680000}`
	altered := func(from, to string) string { return trusted.sign(t, strings.Replace(claims, from, to, 1)) }
	bad := map[string]string{
		"missing":        "",
		"expired":        altered("32503680000", "1000000000"),
		"unsigned":       base64URL(`{"alg": "none"}`) + "." + base64URL(claims) + ".",
		"wrong key":      newIssuer(t).sign(t, claims),
		"wrong audience": altered("shop", "office"),
		"wrong issuer":   altered("login", "evil"),
	}
	ways := waysIn(app.name)
	for i, line := range ways {
		for fault, token := range bad {
			status, answer, err := request(t.Context(), app.nodes[i%len(app.nodes)], line, token, fault)
			// Some spellings belong to the public routes. The list of calls shows which function has answered.
			public := status == http.StatusOK && answer == "recorded" && i > 0
			denied := status == http.StatusUnauthorized || status/100 == 4 && i > 0
			if err != nil || !public && !denied {
				t.Errorf("%s, token %s: status %d, %s, %v", line, fault, status, answer, err)
			}
		}
	}
	for _, n := range app.nodes {
		if status, answer, err := request(t.Context(), n, ways[0], trusted.sign(t, claims), "good"); status != http.StatusOK {
			t.Errorf("good token on %s: status %d, %s, %v", n.name, status, answer, err)
		}
	}
	calls, err := app.calls(t.Context())
	check(t, err)
	const admitted = "body=good, requestContext.authorizer.jwt.claims.sub=ann, requestContext.authorizer.jwt.claims.exp=32503680000"
	if got := count(calls, "guarded", admitted); got != len(app.nodes) {
		t.Errorf("the handler has seen the claims %d times, want %d", got, len(app.nodes))
	}
	for _, call := range calls {
		if call.Function == "guarded" && !call.has(admitted) {
			t.Errorf("the guarded handler has run with %v", call.Event)
		}
	}
}
