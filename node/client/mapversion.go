package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// MapVersion returns the version that all calls of a run get. A resumed run keeps the version of
// its earlier results. Of a weighted alias, a new run takes the version with more traffic.
func (c *Client) MapVersion(ctx context.Context, opts MapOptions) (*wire.ResolvedVersion, error) {
	query := url.Values{}
	setString(query, "qualifier", opts.Call.Qualifier)
	if opts.Version != 0 {
		query.Set("qualifier", fmt.Sprint(opts.Version))
	} else if opts.Resume {
		query.Set("earlier", opts.Run+"-*-"+opts.tag()+"*")
	}
	return get[wire.ResolvedVersion](ctx, c, appPath(cmp.Or(opts.Call.App, "default"), "functions", opts.Call.Function)+"/resolution?"+query.Encode())
}

// Digest identifies all that the function gets for an input. A saved result is valid only for the same digest and version.
func (o *MapOptions) Digest(in MapInput) [sha256.Size]byte {
	contentType := cmp.Or(in.ContentType, o.Call.ContentType)
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %x", contentType, o.Call.Attributes, sha256.Sum256(in.Body)))
}

// callID derives a call's ID from the run, the version and the input, so that a resumed run finds the call
// without a record of its own, and never gets the result of other code or another input. With the number before
// the hash, consecutive calls are neighbours in the cluster's indexes.
func (o *MapOptions) callID(in MapInput, digest [sha256.Size]byte) string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %d %q %x", o.Call.Function, o.Version, in.Name, digest))
	return fmt.Sprintf("%s-%06d-%s%x", o.Run, in.Number, o.tag(), hash[:10])
}

// tag tells a run's calls from those that have a similar name, or another qualifier.
func (o *MapOptions) tag() string {
	return fmt.Sprintf("%.2x", sha256.Sum256(fmt.Appendf(nil, "%q %q", o.Run, o.Call.Qualifier)))
}

// resolve sets the run's version, unless the caller has.
func (r *mapRun) resolve(ctx context.Context) error {
	if r.Version != 0 {
		return nil
	}
	return r.persist(ctx, func() error {
		v, err := r.client.MapVersion(ctx, r.MapOptions)
		if err == nil {
			r.Version = v.Number
		}
		return err
	})
}
