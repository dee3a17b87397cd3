package host

import (
	"fmt"
	"testing"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/coveytest"
)

func TestOnlyTheWildcardETagReplacesARow(t *testing.T) {
	t.Parallel()
	for etag, replaces := range map[string]bool{`"*"`: true, `"stale"`: false, `null`: false} {
		ctx := covey.WithPlatform(t.Context(), coveytest.New("table/stock").Call)
		b := &Binding{Source: "stock", Partition: "p", Key: "r"}
		if err := writeRow(ctx, b, []byte(`{"n":1}`)); err != nil {
			t.Fatal(err)
		}
		if err := writeRow(ctx, b, fmt.Appendf(nil, `{"n":2,"ETag":%s}`, etag)); (err == nil) != replaces {
			t.Errorf("with the ETag %s: %v", etag, err)
		}
	}
}
