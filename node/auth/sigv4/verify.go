package sigv4

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// Key is derived from an access key's secret and a date. It is useless for other dates
// and does not reveal the secret, so it can be cached and sent to other nodes. It is
// independent of the region, so an attacker who knows a key ID cannot force cache
// misses by inventing regions.
type Key [sha256.Size]byte

// DayKey derives the key for a day given as YYYYMMDD.
func DayKey(secret, day string) Key { return mac([]byte("AWS4"+secret), day) }

// ParseDay parses YYYYMMDD and returns the start of that day.
func ParseDay(day string) (t time.Time, ok bool) {
	t, err := time.Parse(dayLayout, day)
	return t, err == nil
}

func mac(key []byte, text string) Key {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return Key(h.Sum(nil))
}

// VerifyHead verifies the signature without reading the body, if the client declared
// the body's hash. Otherwise it verifies nothing and VerifyBody must be called. Errors
// are of type [*Error].
func (c *Claim) VerifyHead(day Key) error {
	if c.declared == "" {
		return nil
	}
	return c.compare(day, c.declared)
}

// VerifyBody verifies the whole request, including body. It does not depend on
// VerifyHead. Errors are of type [*Error].
func (c *Claim) VerifyBody(day Key, body []byte) error {
	sum := sha256.Sum256(body)
	payload := hex.EncodeToString(sum[:])
	if c.declared != "" {
		if !strings.EqualFold(c.declared, payload) {
			return invalid("The value of 'x-amz-content-sha256' is not the SHA-256 of the payload: it is '" +
				c.declared + "', the payload's is '" + payload + "'.")
		}
		payload = c.declared
	}
	return c.compare(day, payload)
}

// Proof is a signed text. It shows that a client has used a key, without the request.
type Proof struct {
	Region, Service string
	Text, Signature []byte
}

// Matches reports whether the day's key has signed the text.
func (p Proof) Matches(day Key) bool {
	key := (&Claim{region: p.Region, service: p.Service}).signingKey(day)
	want := mac(key[:], string(p.Text))
	return hmac.Equal(want[:], p.Signature)
}

// NeedsBody reports whether the signature covers a body whose hash the client has not declared.
func (c *Claim) NeedsBody() bool { return c.declared == "" }

// Proof returns the claim's signature. body matters only with NeedsBody.
func (c *Claim) Proof(body []byte) Proof {
	sum := sha256.Sum256(body)
	request, _ := c.appendRequest(nil, cmp.Or(c.declared, hex.EncodeToString(sum[:]))) // compare reports the error
	return c.proofOf(request)
}

// compare computes the expected signature and compares it with the claimed one.
func (c *Claim) compare(day Key, payload string) error {
	var buf [1024]byte // enough for most requests
	request, err := c.appendRequest(buf[:0], payload)
	if err != nil {
		return err
	}
	if proof := c.proofOf(request); !proof.Matches(day) {
		return mismatch(request, proof.Text)
	}
	return nil
}

// maxEchoed is the size of the largest canonical request included in an error.
const maxEchoed = 8 << 10

// mismatch returns the AWS error for a wrong signature. Echoing the canonical request
// leaks nothing, since all of it came from the client.
func mismatch(request, toSign []byte) error {
	text := "The request signature we calculated does not match the signature you provided. " +
		"Check your AWS Secret Access Key and signing method. Consult the service documentation for details."
	if len(request) <= maxEchoed {
		text += "\n\nThe Canonical String for this request should have been\n'" + strings.ToValidUTF8(string(request), "�") +
			"'\n\nThe String-to-Sign should have been\n'" + string(toSign) + "'\n"
	}
	return invalid(text)
}
