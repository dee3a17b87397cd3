// Package webhook verifies the HMAC-SHA256 signatures of webhooks from GitHub, Stripe
// and Slack, and from any sender that signs the body in a custom header.
//
// A valid signature does not rule out a replay. Stripe and Slack sign a timestamp, which
// limits the replay window. For other senders, deduplicate by an id such as
// X-GitHub-Delivery.
package webhook

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// tolerance is how far a signed timestamp may differ from the local clock. It limits replays.
const tolerance = 5 * time.Minute

// Scheme is how a sender signs.
type Scheme string

// The known schemes.
const (
	GitHub Scheme = "github" // X-Hub-Signature-256: sha256=HEX
	Stripe Scheme = "stripe" // Stripe-Signature: t=SECONDS,v1=HEX
	Slack  Scheme = "slack"  // X-Slack-Signature: v0=HEX, and X-Slack-Request-Timestamp
	HMAC   Scheme = "hmac"   // Config.Header: HEX or base64, optionally prefixed with sha256=
)

// Reasons for rejecting a request. They reveal nothing that the sender does not already
// know.
var (
	ErrUnsigned  = errors.New("the request is not signed")
	ErrMalformed = errors.New("the signature cannot be read")
	ErrExpired   = errors.New("the signature's time is too far from now")
	ErrMismatch  = errors.New("the signature does not match the body under any configured secret")
)

// Config says what to expect from a sender.
type Config struct {
	Scheme Scheme
	// Header names the header that holds the signature. Only the HMAC scheme uses it.
	Header string
	// Secrets lists the accepted signing keys. During a rotation it holds both the old
	// and the new key.
	Secrets []string
}

// Verifier checks the requests of one sender. It is safe for concurrent use.
type Verifier struct {
	scheme  Scheme
	header  string
	secrets [][]byte
}

// New returns a verifier, or an error that lists every problem with c.
func New(c Config) (*Verifier, error) {
	v := &Verifier{scheme: c.Scheme, header: c.Header}
	var errs []error
	switch c.Scheme {
	case GitHub:
		v.header = "X-Hub-Signature-256"
	case Stripe:
		v.header = "Stripe-Signature"
	case Slack:
		v.header = "X-Slack-Signature"
	case HMAC:
		if c.Header == "" {
			errs = append(errs, errors.New("header: name the header that holds the signature"))
		}
	default:
		errs = append(errs, fmt.Errorf("scheme %q: use github, stripe, slack or hmac", c.Scheme))
	}
	if len(c.Secrets) == 0 {
		errs = append(errs, errors.New("secrets: at least one is required"))
	}
	for i, s := range c.Secrets {
		if s == "" {
			errs = append(errs, fmt.Errorf("secrets: number %d is empty", i+1))
		}
		v.secrets = append(v.secrets, []byte(s))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	return v, nil
}

// Verify checks the signature over the raw request body. Its error matches one of this
// package's sentinels.
func (v *Verifier) Verify(header http.Header, body []byte, now time.Time) error {
	values := header.Values(v.header)
	switch {
	case len(values) == 0 || values[0] == "":
		return fmt.Errorf("%w: header %s is missing", ErrUnsigned, v.header)
	case len(values) > 1:
		return fmt.Errorf("%w: header %s appears %d times", ErrMalformed, v.header, len(values))
	case v.scheme == Slack:
		return v.verifySlack(values[0], header.Get("X-Slack-Request-Timestamp"), body, now)
	case v.scheme == Stripe:
		return v.verifyStripe(values[0], body, now)
	}
	text, prefixed := strings.CutPrefix(strings.TrimSpace(values[0]), "sha256=")
	if v.scheme == GitHub && !prefixed {
		return fmt.Errorf("%w: header %s does not start with sha256=", ErrMalformed, v.header)
	}
	sum, ok := decode(text)
	if !ok {
		return fmt.Errorf("%w: header %s holds no SHA-256 in hex or base64", ErrMalformed, v.header)
	}
	return v.compare([][]byte{sum}, body)
}

// DeliveryID returns a text that is the same only for the repetitions of one delivery, or "" if the
// sender provides no ID.
func DeliveryID(scheme Scheme, header http.Header, body []byte) string {
	id := cmp.Or(header.Get("X-GitHub-Delivery"), header.Get("Webhook-Id"), header.Get("Idempotency-Key"))
	if scheme == Stripe || scheme == Slack {
		var event struct {
			Stripe string `json:"id"`
			Slack  string `json:"event_id"`
		}
		_ = json.Unmarshal(body, &event) // Slack's commands are forms, which have an ID of their own
		if signed := cmp.Or(event.Slack, event.Stripe); signed != "" {
			return signed // the rest of the body may change, as Stripe's pending_webhooks does
		}
		id = string(scheme)
	}
	if id == "" {
		return ""
	}
	return fmt.Sprintf("%s %x", id, sha256.Sum256(body)) // no signature covers the header
}

// maxSignatures limits how many signatures of a request are checked. Stripe sends one
// per active secret.
const maxSignatures = 8

func (v *Verifier) verifyStripe(value string, body []byte, now time.Time) error {
	var stamp string
	var sums [][]byte
	for item := range strings.SplitSeq(value, ",") {
		name, text, _ := strings.Cut(strings.TrimSpace(item), "=")
		switch name {
		case "t":
			stamp = text
		case "v1": // v0 is for tests and proves nothing
			if sum, ok := decode(text); ok && len(sums) < maxSignatures {
				sums = append(sums, sum)
			}
		}
	}
	seconds, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil || len(sums) == 0 {
		return fmt.Errorf("%w: header %s needs t=SECONDS and v1=HEX", ErrMalformed, v.header)
	}
	if err := v.compare(sums, []byte(stamp+"."), body); err != nil {
		return err
	}
	return v.checkAge(seconds, now)
}

func (v *Verifier) verifySlack(value, stamp string, body []byte, now time.Time) error {
	text, prefixed := strings.CutPrefix(value, "v0=")
	sum, ok := decode(text)
	seconds, err := strconv.ParseInt(stamp, 10, 64)
	if !prefixed || !ok || err != nil {
		return fmt.Errorf("%w: want v0=HEX in %s, and seconds in X-Slack-Request-Timestamp", ErrMalformed, v.header)
	}
	if err := v.compare([][]byte{sum}, []byte("v0:"+stamp+":"), body); err != nil {
		return err
	}
	return v.checkAge(seconds, now)
}

func (v *Verifier) checkAge(seconds int64, now time.Time) error {
	if d := now.Sub(time.Unix(seconds, 0)); d > tolerance || d < -tolerance {
		return fmt.Errorf("%w: by more than %v", ErrExpired, tolerance)
	}
	return nil
}

// compare takes the same time whether or not a signature matches, and whichever secret
// it matches.
func (v *Verifier) compare(sums [][]byte, signed ...[]byte) error {
	match := false
	for _, secret := range v.secrets {
		mac := hmac.New(sha256.New, secret)
		for _, part := range signed {
			mac.Write(part)
		}
		want := mac.Sum(nil)
		for _, sum := range sums {
			if hmac.Equal(want, sum) {
				match = true
			}
		}
	}
	if !match {
		return ErrMismatch
	}
	return nil
}

// decode reads a SHA-256 in hex or in any base64.
func decode(text string) ([]byte, bool) {
	if len(text) == hex.EncodedLen(sha256.Size) {
		sum, err := hex.DecodeString(text)
		return sum, err == nil
	}
	text = strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(text, "="))
	sum, err := base64.RawStdEncoding.DecodeString(text)
	return sum, err == nil && len(sum) == sha256.Size
}
