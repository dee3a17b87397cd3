package cli

import (
	"testing"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client/wire"
)

// Kafka refuses a retention, so the default of a built-in stream must not be sent.
func TestDeploySendsNoDefaultsForASource(t *testing.T) {
	t.Parallel()
	file := manifest.Source{Spec: wire.SourceSpec{Connection: "k"}, Given: []string{"connection"}}
	if got, _ := mergeSource("stream", wire.SourceSpec{}, file); got.Connection != "k" || got.RetentionMS != 0 {
		t.Errorf("the deploy sends %+v", got)
	}
}
