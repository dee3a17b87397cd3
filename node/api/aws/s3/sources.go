package s3

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/trigger"
)

// Control is the subset of the control plane that stores bucket definitions.
type Control interface {
	View() *state.View
	// Consistent returns a view that includes every acknowledged write.
	Consistent(ctx context.Context) (*state.View, error)
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
}

// Sources implements [Buckets] on the cluster state.
type Sources struct{ Control Control }

var _ Buckets = Sources{}

func bucketKey(app, name string) state.SourceKey {
	return state.SourceKey{Kind: state.BucketSource, App: state.AppName(app), Name: name}
}

// Find implements [Buckets]. It makes a consistent read only if the local view lacks the
// bucket, so known buckets work without a control plane quorum.
func (s Sources) Find(ctx context.Context, app, name string) (*bucket.Bucket, error) {
	source := s.Control.View().Source(bucketKey(app, name))
	if source == nil {
		var err error
		if source, err = s.current(ctx, app, name); source == nil {
			return nil, err
		}
	}
	return new(bucket.Of(source)), nil
}

// current returns a bucket's definition from a consistent read, or nil.
func (s Sources) current(ctx context.Context, app, name string) (*clusterpb.Source, error) {
	view, err := s.Control.Consistent(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for bucket: %w: %w", ErrUnavailable, err)
	}
	return view.Source(bucketKey(app, name)), nil
}

// List implements [Buckets].
func (s Sources) List(app string) []BucketInfo {
	var all []BucketInfo
	for _, b := range s.Control.View().Sources(state.AppName(app), state.BucketSource) {
		all = append(all, BucketInfo{Name: b.GetName(), Created: time.UnixMilli(b.GetCreatedUnixMs())})
	}
	return all
}

// s3Name matches the bucket names that S3 clients accept.
var s3Name = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// Create implements [Buckets].
func (s Sources) Create(ctx context.Context, app, name string) error {
	if !s3Name.MatchString(name) {
		return ErrBucketName
	}
	source := trigger.SourceWithDefaults(&clusterpb.Source{Kind: string(state.BucketSource), App: app, Name: name})
	return s.propose(ctx, state.Create(source))
}

// Delete implements [Buckets].
func (s Sources) Delete(ctx context.Context, b bucket.Bucket) error {
	source, err := s.current(ctx, b.App, b.Name)
	if err != nil {
		return err
	}
	if bucket.Of(source) != b {
		return errNoBucket
	}
	return s.propose(ctx, state.DeleteStored(source))
}

// IsStateBucket implements [Buckets].
func (s Sources) IsStateBucket(app, name string) bool {
	return s.Control.View().IsStateBucket(state.AppName(app), name)
}

// CORS implements [Buckets].
func (s Sources) CORS(app, name string) string {
	return s.Control.View().Source(bucketKey(app, name)).GetCorsXml()
}

// SetCORS implements [Buckets].
func (s Sources) SetCORS(ctx context.Context, app, name, document string) error {
	source, err := s.current(ctx, app, name)
	if err != nil {
		return err
	}
	if source == nil {
		return errNoBucket
	}
	source = proto.CloneOf(source)
	source.CorsXml = document
	return s.propose(ctx, state.PutAt(source, source.GetRevision()))
}

// propose commits a command.
func (s Sources) propose(ctx context.Context, cmd *clusterpb.Command) error {
	cmd.Id = "s3/" + ulid.Make().String()
	result, err := s.Control.Propose(ctx, cmd)
	if err != nil {
		return fmt.Errorf("change bucket: %w: %w", ErrUnavailable, err)
	}
	switch result.GetRefusal().GetCode() {
	case clusterpb.RefusalCode_REFUSAL_CODE_EXISTS:
		return ErrBucketExists
	case clusterpb.RefusalCode_REFUSAL_CODE_IN_USE:
		return ErrInUse
	case clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND:
		return errNoBucket
	}
	return state.Refused(result)
}
