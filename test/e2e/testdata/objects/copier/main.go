// Command copier transfers large objects with Covey's SDK.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	photos := covey.Bucket("photos")
	covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
		var event []string
		must(0, json.Unmarshal(payload, &event))
		if event[0] == "copy" {
			return json.Marshal(must(photos.Put(ctx, event[2], must(photos.Open(ctx, event[1])))))
		}
		must(photos.Put(ctx, "whole", must(photos.Get(ctx, event[1])).Value))
		whole, stale := must(photos.Get(ctx, "whole")), must(photos.Open(ctx, "whole"))
		must(photos.Put(ctx, "whole", "replaced"))
		if _, err := photos.Put(ctx, "torn", stale); !errors.Is(err, covey.ErrConflict) {
			return nil, err
		}
		return json.Marshal(crc32.ChecksumIEEE(whole.Value))
	})
}
