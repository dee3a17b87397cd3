package webhook_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/webhook"
)

func sign(secret, text string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func verifier(t testing.TB, c webhook.Config) *webhook.Verifier {
	t.Helper()
	v, err := webhook.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// The values come from GitHub's documentation.
func ExampleVerifier_Verify() {
	v, err := webhook.New(webhook.Config{Scheme: webhook.GitHub, Secrets: []string{"It's a Secret to Everybody"}})
	if err != nil {
		fmt.Println(err)
		return
	}
	header := http.Header{}
	header.Set("X-Hub-Signature-256", "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17")
	fmt.Println(v.Verify(header, []byte("Hello, World!"), time.Now()))
	fmt.Println(v.Verify(header, []byte("Hello, World"), time.Now()))
	// Output:
	// <nil>
	// the signature does not match the body under any configured secret
}

func TestEachSchemeAcceptsOnlyValidSignatures(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	const body = `{"a": 1}`
	hexed := func(secret, text string) string { return hex.EncodeToString(sign(secret, text)) }
	github := webhook.Config{Scheme: webhook.GitHub, Secrets: []string{"new", "old"}}
	stripe := webhook.Config{Scheme: webhook.Stripe, Secrets: []string{"new", "old"}}
	own := webhook.Config{Scheme: webhook.HMAC, Header: "x-shop-hmac", Secrets: []string{"new"}}
	const hub, str, shop = "X-Hub-Signature-256", "Stripe-Signature", "X-Shop-Hmac"
	for _, c := range []struct {
		name          string
		config        webhook.Config
		header, value string
		want          error
	}{
		{"github", github, hub, "sha256=" + hexed("new", body), nil},
		{"github, old secret", github, hub, "sha256=" + hexed("old", body), nil},
		{"github, other secret", github, hub, "sha256=" + hexed("x", body), webhook.ErrMismatch},
		{"github, SHA-1", github, hub, "sha1=0123", webhook.ErrMalformed},
		{"github, header of SHA-1", github, "X-Hub-Signature", "sha1=0123", webhook.ErrUnsigned},
		{"github, empty", github, hub, "", webhook.ErrUnsigned},
		{"stripe", stripe, str, "t=1800000000,v1=" + hexed("old", "1800000000."+body) + ",v0=00", nil},
		{"stripe, one of two fits", stripe, str, "t=1800000000,v1=" + hexed("x", body) + ",v1=" + hexed("new", "1800000000."+body), nil},
		{"stripe, old", stripe, str, "t=1799999699,v1=" + hexed("new", "1799999699."+body), webhook.ErrExpired},
		{"stripe, future timestamp", stripe, str, "t=1800000301,v1=" + hexed("new", "1800000301."+body), webhook.ErrExpired},
		{"stripe, time changed", stripe, str, "t=1800000000,v1=" + hexed("new", "1799990000."+body), webhook.ErrMismatch},
		{"stripe, only v0", stripe, str, "t=1800000000,v0=" + hexed("new", "1800000000."+body), webhook.ErrMalformed},
		{"stripe, no time", stripe, str, "v1=" + hexed("new", "."+body), webhook.ErrMalformed},
		{"own header, hex", own, shop, hexed("new", body), nil},
		{"own header, upper case", own, shop, strings.ToUpper(hexed("new", body)), nil},
		{"own header, base64", own, shop, base64.StdEncoding.EncodeToString(sign("new", body)), nil},
		{"own header, base64 for URLs", own, shop, "sha256=" + base64.RawURLEncoding.EncodeToString(sign("new", body)), nil},
		{"own header, too short", own, shop, hexed("new", body)[:10], webhook.ErrMalformed},
	} {
		header := http.Header{}
		header.Set(c.header, c.value)
		if err := verifier(t, c.config).Verify(header, []byte(body), now); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
	twice := http.Header{hub: {"sha256=" + hexed("x", body), "sha256=" + hexed("new", body)}}
	if err := verifier(t, github).Verify(twice, []byte(body), now); !errors.Is(err, webhook.ErrMalformed) {
		t.Errorf("two headers: got %v", err)
	}
}

// The values come from Slack's documentation.
func TestSlackSignsTheTimeAndTheBody(t *testing.T) {
	t.Parallel()
	const body = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar" +
		"&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=" +
		"&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN" +
		"&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c"
	v := verifier(t, webhook.Config{Scheme: webhook.Slack, Secrets: []string{"8f742231b10e8888abcd99yyyzzz85a5"}})
	for _, c := range []struct {
		name, stamp, body string
		age               int64
		want              error
	}{
		{"valid", "1531420618", body, 300, nil},
		{"replayed", "1531420618", body, 301, webhook.ErrExpired},
		{"time changed", "1531420619", body, 0, webhook.ErrMismatch},
		{"body changed", "1531420618", body + "0", 0, webhook.ErrMismatch},
		{"no time", "", body, 0, webhook.ErrMalformed},
	} {
		header := http.Header{
			"X-Slack-Signature": {"v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503"}, "X-Slack-Request-Timestamp": {c.stamp},
		}
		if err := v.Verify(header, []byte(c.body), time.Unix(1531420618+c.age, 0)); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestNewRejectsInsecureConfig(t *testing.T) {
	t.Parallel()
	_, err := webhook.New(webhook.Config{Scheme: "sha1", Secrets: []string{"a", ""}})
	for _, want := range []string{"use github, stripe, slack or hmac", "number 2 is empty"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q in it", err, want)
		}
	}
	if _, err := webhook.New(webhook.Config{Scheme: webhook.HMAC}); err == nil || !strings.Contains(err.Error(), "header") || !strings.Contains(err.Error(), "at least one") {
		t.Errorf("got %v", err)
	}
}

func FuzzVerify(f *testing.F) {
	f.Add("t=1800000000,v1=00", []byte("x"))
	f.Add("sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17", []byte("Hello, World!"))
	f.Fuzz(func(t *testing.T, value string, body []byte) {
		for _, c := range []webhook.Config{{Scheme: webhook.GitHub}, {Scheme: webhook.Stripe}, {Scheme: webhook.HMAC, Header: "X-Hub-Signature-256"}} {
			c.Secrets = []string{"nobody can guess this"}
			header := http.Header{"X-Hub-Signature-256": {value}, "Stripe-Signature": {value}}
			if err := verifier(t, c).Verify(header, body, time.Unix(1_800_000_000, 0)); err == nil {
				t.Errorf("%s accepted %q", c.Scheme, value)
			}
		}
	})
}

func TestDeliveryIDTrustsOnlyWhatIsSigned(t *testing.T) {
	t.Parallel()
	header := http.Header{"X-Github-Delivery": {"1"}}
	for _, c := range []struct {
		scheme webhook.Scheme
		a, b   string
		same   bool
	}{
		{webhook.Stripe, `{"id":"evt_1","pending_webhooks":2}`, `{"id":"evt_1","pending_webhooks":1}`, true},
		{webhook.Stripe, `{"id":"evt_1"}`, `{"id":"evt_2"}`, false},
		{webhook.Slack, `trigger_id=1`, `trigger_id=2`, false},
		{webhook.GitHub, `{"id":"1","n":1}`, `{"id":"1","n":2}`, false},
	} {
		if same := webhook.DeliveryID(c.scheme, header, []byte(c.a)) == webhook.DeliveryID(c.scheme, header, []byte(c.b)); same != c.same {
			t.Errorf("%s: %s and %s are the same delivery: %v", c.scheme, c.a, c.b, same)
		}
	}
}
