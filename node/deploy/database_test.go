package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestUnboundedUseOfADatabaseGetsAWarning(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		network string
		limit   uint32
		warns   bool
	}{
		{"internet db.internal:5432", 0, true},
		{"[fd00::5]:3306", 0, true},
		{"db.internal:5432", 80, false},
		{"internet example.com:443 fd00::5432", 0, false},
	} {
		got := databaseWarnings(&clusterpb.VersionConfig{Network: strings.Fields(c.network), MaxConcurrency: c.limit})
		if strings.Contains(fmt.Sprint(got), "maxConcurrency") != c.warns {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
