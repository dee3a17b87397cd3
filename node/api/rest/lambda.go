package rest

import (
	"context"
	"fmt"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

// ErrSerialization is wrapped by the error for a body that is not the JSON that Lambda's API expects.
var ErrSerialization = errdefs.New(errdefs.ErrInvalid, "invalid request body")

// DecodeLambda parses the body of a request to Lambda's API, which may be empty, and charges the budget in ctx for
// the result. It ignores the fields of newer SDKs.
func DecodeLambda(ctx context.Context, body []byte, into any) error {
	if err := ReserveJSON(ctx, body); err != nil || len(body) == 0 {
		return err
	}
	if err := budget.From(ctx).Take(2 * int64(len(body))); err != nil {
		return err
	}
	if err := jsonv2.Unmarshal(body, into, jsontext.AllowInvalidUTF8(true)); err != nil {
		return fmt.Errorf("%w: %w", ErrSerialization, err)
	}
	return nil
}
