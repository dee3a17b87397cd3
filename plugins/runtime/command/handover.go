package command

import (
	"context"
	"io"

	"github.com/covey-dev/covey/internal/asserted"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// owner is an Engine that owns data. When it is asked to stop, it passes that on to its siblings, and then finishes its calls.
type owner interface {
	// AwaitHandOver returns once the stopping engine owns no data.
	AwaitHandOver(ctx context.Context) error
}

// withHandOver adds the call [asserted.HandOver] to the handler of an owner.
func (s *server) withHandOver(handler runtimesdk.Handler) runtimesdk.Handler {
	engine, owns := s.engine.(owner)
	if !owns {
		return handler
	}
	return func(ctx context.Context, payload []byte, out io.Writer) ([]byte, error) {
		if covey.FromContext(ctx).Attributes[asserted.HandOver] == "" {
			return handler(ctx, payload, out)
		}
		s.askToStop()
		return nil, engine.AwaitHandOver(ctx)
	}
}
