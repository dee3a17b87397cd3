// Package dynamodbtest sends DynamoDB's requests in tests and benchmarks. Unlike an SDK it never
// retries, so its caller knows how often a write was attempted.
package dynamodbtest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
)

// Client calls one node. It is safe for concurrent use.
type Client struct {
	// URL is the node's, such as http://127.0.0.1:7070.
	URL string
	// ID and Secret are an access key.
	ID, Secret string
	// HTTP is optional.
	HTTP *http.Client
}

// Error is an error response.
type Error struct {
	Status int
	Body   gjson.Result
}

// Type returns DynamoDB's name for the error.
func (e *Error) Type() string { return e.Body.Get("__type").String() }

func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Type(), e.Body.Get("message")) }

// Call sends the JSON that format and args make, and returns the response or an *Error. Any other
// error means that no response has arrived.
func (c Client) Call(ctx context.Context, operation, format string, args ...any) (gjson.Result, error) {
	body := fmt.Appendf(nil, format, args...)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL+"/", bytes.NewReader(body))
	if err != nil {
		return gjson.Result{}, err
	}
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	sigv4test.Signer{ID: c.ID, Secret: c.Secret, Service: "dynamodb"}.Sign(req, body)
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(req)
	if err != nil {
		return gjson.Result{}, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return gjson.Result{}, err
	}
	if resp.StatusCode != http.StatusOK {
		return gjson.Result{}, &Error{Status: resp.StatusCode, Body: gjson.ParseBytes(answer)}
	}
	return gjson.ParseBytes(answer), nil
}

// maxPages bounds the loop of Pages.
const maxPages = 100_000

// Pages calls visit for each item of a Query or a Scan. members is the request without its braces.
func (c Client) Pages(ctx context.Context, operation, members string, visit func(item gjson.Result)) error {
	start := "null"
	for range maxPages {
		page, err := c.Call(ctx, operation, `{%s, "ExclusiveStartKey": %s}`, members, start)
		if err != nil {
			return err
		}
		for _, item := range page.Get("Items").Array() {
			visit(item)
		}
		start = page.Get("LastEvaluatedKey").Raw
		if start == "" {
			return nil
		}
	}
	return fmt.Errorf("%s has over %d pages", operation, maxPages)
}
