package management

import (
	"net/http"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// getAWSSDK serves GET /v1/aws-sdk.
func (s *Functions) getAWSSDK(c *rest.Request) error {
	view := c.View()
	return c.Reply(http.StatusOK, wire.AWSSDK{Digest: view.SharedLayer().GetDigest(), Packages: view.SharedLayer().GetPackages()})
}

// putAWSSDK serves PUT /v1/aws-sdk. It unpacks the archive first, because a bad one would
// keep functions from starting.
func (s *Functions) putAWSSDK(c *rest.Request, in wire.AWSSDK) error {
	sdk := &clusterpb.SharedLayer{Digest: in.Digest, Packages: in.Packages}
	if in.Digest != "" {
		if err := s.Instances.PrepareSharedLayer(c.R.Context(), in.Digest); err != nil {
			return rest.BadRequest("the archive is unusable: " + err.Error())
		}
		inventory, release := s.Scanner.Record(c.R.Context(), []*clusterpb.Artifact{{Digest: in.Digest}})
		defer release()
		sdk.Inventory = inventory
	}
	op := &clusterpb.Command_PutSharedLayer{PutSharedLayer: sdk}
	return c.Commit(&clusterpb.Command{Op: op})
}
