// Package platform implements the conformance suite's platform operations with the Go
// SDK.
package platform

import (
	"context"
	"errors"
	"time"

	"github.com/covey-dev/covey/plugins/plugintest/program"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Run runs one of OpSend, OpSubmit, OpCount and OpCollect.
func Run(ctx context.Context, in program.Input) (out program.Output, err error) {
	switch in.Op {
	case program.OpSend:
		out.Data, err = covey.Queue(in.Type).Send(ctx, in.Data, covey.WithType("placed"), covey.WithKey("nest"),
			covey.WithAttribute("colour", "brown"), covey.WithDelay(1500*time.Millisecond))
	case program.OpSubmit:
		out.Data, err = covey.Submit(ctx, in.Type, in.Data, covey.WithDedup("once"))
	case program.OpCount:
		out.N, err = count(ctx, covey.Table(in.Type), in.Data, in.N)
	case program.OpCollect:
		out.Data, err = collect(ctx, covey.Bucket(in.Type), in.Data)
	}
	return out, err
}

// count adds to a number in a table.
func count(ctx context.Context, table covey.Store, key string, n int) (int, error) {
	for {
		total := 0
		item, err := table.Get(ctx, key)
		switch {
		case errors.Is(err, covey.ErrNotFound):
			item = &covey.Item{} // Revision 0 requires that the item still does not exist.
		case err != nil:
			return 0, err
		default:
			if err := item.Decode(&total); err != nil {
				return 0, err
			}
		}
		total += n
		_, err = table.Put(ctx, key, total, covey.IfRevision(item.Revision))
		if !errors.Is(err, covey.ErrConflict) {
			return total, err
		}
	}
}

// collect reads and deletes the objects under a prefix.
func collect(ctx context.Context, bucket covey.Store, prefix string) (string, error) {
	var all []byte
	for found, err := range bucket.List(ctx, prefix) {
		if err != nil {
			return "", err
		}
		object, err := bucket.Get(ctx, found.Key)
		if err != nil {
			return "", err
		}
		all = append(all, object.Value...)
		if err := bucket.Delete(ctx, found.Key, covey.IfRevision(object.Revision)); err != nil {
			return "", err
		}
	}
	return string(all), nil
}
