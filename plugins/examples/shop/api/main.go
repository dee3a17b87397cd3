// Command api takes the shop's orders, and says what became of them.
package main

import (
	"context"
	"errors"
	"net/http"
	"path"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

type order struct {
	ID    string `json:"id"`
	Item  string `json:"item"`
	Count int    `json:"count"`
}

func main() { covey.ServeJSON(serve) }

func serve(ctx context.Context, in order) (any, error) {
	call := covey.FromContext(ctx)
	if call.Attributes["http-method"] == http.MethodGet {
		return track(ctx, path.Base(call.Attributes["http-path"]))
	} else if in.Item == "" || in.Count < 1 {
		covey.SetStatus(ctx, http.StatusBadRequest)
		return "an order needs an item and a count", nil
	}
	in.ID = call.RequestID
	covey.SetStatus(ctx, http.StatusAccepted)
	_, err := covey.Queue("orders").Send(ctx, in)
	return in, err
}

func track(ctx context.Context, id string) (sale any, _ error) {
	item, err := covey.Table("orders").Get(ctx, id)
	if errors.Is(err, covey.ErrNotFound) {
		covey.SetStatus(ctx, http.StatusNotFound)
		return "this order is unknown, or still waiting", nil
	} else if err != nil {
		return nil, err
	}
	err = item.Decode(&sale)
	return sale, err
}
