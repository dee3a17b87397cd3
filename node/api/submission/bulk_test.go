package submission

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/covey-dev/covey/internal/errdefs"
)

func TestUnpackRefusesSizesThatDoNotMatchThePayloads(t *testing.T) {
	t.Parallel()
	for _, body := range []string{
		`{"calls":[{"size":1}]}`,
		`{"calls":[{"size":2},{"size":2}]}` + "\nabc",
		`{"calls":[{"size":2}]}` + "\nabc",
		`{"calls":[{"size":-1}]}` + "\n",
		`{"calls":[{"body":"YQ==","size":1}]}` + "\na",
	} {
		if err := new(Bulk).Unpack([]byte(body), json.Unmarshal); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("%q: got %v", body, err)
		}
	}
}
