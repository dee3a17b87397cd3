package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// SubmitPacked is [Client.SubmitInvocations] with a body of the type [wire.PackedType], which costs both sides less.
// An [*Error] that forbids a resend means that nothing is stored.
func (c *Client) SubmitPacked(ctx context.Context, app, function string, in wire.Submissions) (*wire.Submitted, error) {
	body, err := pack(in)
	if err != nil {
		return nil, err
	}
	req := &request{
		method: http.MethodPost, path: functionPath(app, function, "submissions"), header: http.Header{"Content-Type": {wire.PackedType}},
		body: func() (io.Reader, error) { return bytes.NewReader(body), nil }, size: int64(len(body)),
		submits: true, idempotent: true, publishes: true, // a refusal of the repeat does not say whether the first attempt was stored
	}
	var out wire.Submitted
	return &out, c.do(ctx, req, func(resp *http.Response) error { return readJSON(resp, &out) })
}

func pack(in wire.Submissions) ([]byte, error) {
	head, size := in, 0
	head.Calls = slices.Clone(in.Calls)
	for i := range head.Calls {
		call := &head.Calls[i]
		call.Size, call.Body = len(call.Body), nil
		size += call.Size
	}
	line, err := json.Marshal(head)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	body := append(slices.Grow(line, 1+size), '\n')
	for i := range in.Calls {
		body = append(body, in.Calls[i].Body...)
	}
	return body, nil
}
