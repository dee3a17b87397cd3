package s3

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// maxFormFields limits what precedes the file in a form, which the node reads before it
// knows the caller. S3 allows 20 KB.
const maxFormFields = 32 << 10

var errForm = refuse(http.StatusBadRequest, "MalformedPOSTRequest",
	`The body must be multipart/form-data with up to 20 KB of distinct fields, followed by the field "file".`)

// form is an upload from an HTML form. Reading it reads the file.
type form struct {
	fields http.Header
	file   *multipart.Part
	// The policy limits the file's size.
	size, minSize, maxSize int64
}

func isForm(r *http.Request) bool {
	return r.Method == http.MethodPost && len(r.Header["Authorization"]) == 0 && strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data")
}

// readForm reads a form up to its file, and checks its signature and policy.
func (c *call) readForm() (err error) {
	if err := budget.From(c.ctx()).Take(4 * maxFormFields); err != nil {
		return err
	}
	if c.form, err = parseForm(c.r, time.Now().Add(c.cfg.IdleTimeout)); err != nil {
		return err
	}
	fields := c.form.fields
	if c.principal, err = c.cfg.Verifier.Form(c.ctx(), fields); err != nil {
		return err
	}
	c.locate(c.principal.App)
	if c.at.App != string(cmp.Or(c.principal.App, state.DefaultApp)) {
		return policyError("it does not cover another app")
	}
	c.key = strings.ReplaceAll(fields.Get("Key"), "${filename}", c.form.file.FileName())
	if err := c.form.checkPolicy(c.at.Name, c.cfg.Verifier.Clock.Now()); err != nil {
		return err
	}
	fields.Set("Origin", c.r.Header.Get("Origin"))
	fields.Set("X-Amz-Acl", cmp.Or(fields.Get("Acl"), fields.Get("X-Amz-Acl"), "private"))
	c.r.Header = fields // the policy does not cover the request's own headers
	c.body = sigv4.UnsignedBody(&http.Request{Body: io.NopCloser(c.form)})
	return nil
}

// formHead reads what precedes the file, within limits. The caller is not known yet.
type formHead struct {
	io.LimitedReader
	hold     *budget.Hold
	deadline time.Time // zero once the file has begun
}

func (h *formHead) Read(p []byte) (int, error) {
	n, err := h.LimitedReader.Read(p)
	switch {
	case h.deadline.IsZero():
		return n, err
	case time.Now().After(h.deadline):
		return 0, os.ErrDeadlineExceeded
	}
	// Each line may become an entry of a header's map.
	if err := h.hold.Take(128 * int64(bytes.Count(p[:n], []byte("\n")))); err != nil {
		return 0, err
	}
	return n, err
}

func parseForm(r *http.Request, deadline time.Time) (*form, error) {
	_, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // NextPart reports a missing boundary
	body := &formHead{io.LimitedReader{R: r.Body, N: maxFormFields}, budget.From(r.Context()), deadline}
	parts := multipart.NewReader(body, parameters["boundary"])
	fields := http.Header{}
	for {
		part, err := parts.NextRawPart()
		if errors.Is(err, budget.ErrExhausted) {
			return nil, err
		} else if err != nil {
			return nil, errForm
		}
		if strings.EqualFold(part.FormName(), "file") {
			body.N = math.MaxInt64
			body.deadline = time.Time{}
			return &form{fields: fields, file: part, maxSize: math.MaxInt64}, nil
		}
		value, err := io.ReadAll(part)
		if err != nil || fields.Values(part.FormName()) != nil {
			return nil, errForm
		}
		fields.Set(part.FormName(), string(value))
	}
}

func (f *form) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	switch f.size += int64(n); {
	case f.size > f.maxSize:
		return 0, refuse(http.StatusBadRequest, "EntityTooLarge", fmt.Sprintf("The policy allows at most %d bytes.", f.maxSize))
	case f.size < f.minSize && errors.Is(err, io.EOF):
		return 0, refuse(http.StatusBadRequest, "EntityTooSmall", fmt.Sprintf("The policy requires at least %d bytes.", f.minSize))
	}
	return n, err
}

func policyError(why string) error {
	return refuse(http.StatusForbidden, "AccessDenied", "Invalid according to Policy: "+why)
}

var errPolicy = refuse(http.StatusBadRequest, "InvalidPolicyDocument", "The policy must be base64-encoded JSON with an expiration and valid conditions.")

// checkPolicy checks that every condition holds, and that every field has a condition.
func (f *form) checkPolicy(bucketName string, now time.Time) error {
	expiration, conditions, err := parsePolicy(f.fields.Get("Policy"))
	if err != nil {
		return err
	}
	if now.After(expiration) {
		return policyError("Policy expired.")
	}
	f.fields.Set("Bucket", bucketName)
	covered := []string{"Policy", "Signature", "Awsaccesskeyid", "X-Amz-Signature"}
	for _, c := range conditions {
		name := http.CanonicalHeaderKey(strings.TrimPrefix(c[1], "$"))
		value := f.fields.Get(name)
		holds := true
		switch strings.ToLower(c[0]) {
		case "eq":
			holds = value == c[2]
		case "starts-with":
			lacksPrefix := func(s string) bool { return !strings.HasPrefix(strings.TrimSpace(s), c[2]) }
			// Browsers use the last type of a list.
			holds = strings.HasPrefix(value, c[2]) && (name != "Content-Type" || !slices.ContainsFunc(strings.Split(value, ","), lacksPrefix))
		case "content-length-range":
			var low, high int64
			if _, err := fmt.Sscanf(c[1]+" "+c[2], "%d %d", &low, &high); err != nil {
				return errPolicy
			}
			f.minSize = max(f.minSize, low)
			f.maxSize = min(f.maxSize, high)
		default:
			return errPolicy
		}
		if !holds {
			return policyError(fmt.Sprintf("Policy Condition failed: %q", c))
		}
		covered = append(covered, name)
	}
	for name := range f.fields {
		if !slices.Contains(covered, name) && !strings.HasPrefix(name, "X-Ignore-") {
			return policyError("Extra input fields: " + strings.ToLower(name))
		}
	}
	return nil
}

// parsePolicy returns each condition as an operator and two operands.
func parsePolicy(encoded string) (expiration time.Time, conditions [][3]string, err error) {
	var policy struct {
		Expiration time.Time
		Conditions []any
	}
	decoder := json.NewDecoder(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded)))
	decoder.UseNumber()
	if decoder.Decode(&policy) != nil || policy.Expiration.IsZero() {
		return expiration, nil, errPolicy
	}
	for _, condition := range policy.Conditions {
		list, _ := condition.([]any)
		exact, _ := condition.(map[string]any)
		if len(list) == 3 {
			conditions = append(conditions, [3]string{fmt.Sprint(list[0]), fmt.Sprint(list[1]), fmt.Sprint(list[2])})
		} else if len(exact) == 0 {
			return expiration, nil, errPolicy
		}
		for name, value := range exact {
			conditions = append(conditions, [3]string{"eq", "$" + name, fmt.Sprint(value)})
		}
	}
	return policy.Expiration, conditions, nil
}

func (c *call) postObject() error {
	body, err := c.checksums(c.body)
	if err != nil {
		return err
	}
	w := bucket.WriteOptions{Check: func(o *eventspb.Object) error {
		o.Origin = "Post"
		return body.verify(o)
	}}
	w.Headers, w.Metadata = objectMetadata(c.form.fields)
	var tags tagging
	if text := c.form.fields.Get("Tagging"); text != "" && xml.Unmarshal([]byte(text), &tags) != nil {
		return errXML
	}
	if w.Tags, err = tagMap(tags.TagSet.Tag); err != nil {
		return err
	}
	o, err := c.cfg.Objects.Put(c.ctx(), c.at, c.key, body, w)
	if err != nil {
		return err
	}
	c.setChecksumHeaders(o)
	return c.confirmForm(`"` + o.GetEtag() + `"`)
}

// confirmForm sends the kind of response that the form asks for.
func (c *call) confirmForm(etag string) error {
	fields := c.form.fields
	location := c.location(strings.TrimSuffix(c.r.URL.Path, "/") + "/" + c.key)
	if to, err := url.Parse(cmp.Or(fields.Get("success_action_redirect"), fields.Get("redirect"))); err == nil && to.Host != "" {
		result := url.Values{"bucket": {c.at.Name}, "key": {c.key}, "etag": {etag}}
		to.RawQuery = strings.TrimPrefix(to.RawQuery+"&"+result.Encode(), "&")
		c.w.Header().Set("Location", to.String())
		return c.empty(http.StatusSeeOther)
	}
	c.w.Header().Set("Location", location)
	switch fields.Get("success_action_status") {
	case "200":
		return c.empty(http.StatusOK)
	case "201":
		return c.reply(http.StatusCreated, struct {
			XMLName                     xml.Name `xml:"PostResponse"`
			Location, Bucket, Key, ETag string
		}{Location: location, Bucket: c.at.Name, Key: c.key, ETag: etag})
	}
	return c.empty(http.StatusNoContent)
}

// location returns the URL of a path on the request's host.
func (c *call) location(path string) string {
	u := url.URL{Scheme: sender.Of(c.r).Scheme(), Host: c.r.Host, Path: path}
	return u.String()
}
