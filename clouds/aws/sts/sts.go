// Package sts serves GetCallerIdentity, from which programs learn the account for their ARNs.
package sts

import (
	"context"
	"path"
	"strings"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

var needs = map[string]permission.Action{"GetCallerIdentity": ""}

// New returns the service.
func New() *aws.Service {
	return &aws.Service{Model: describe(service{}), Needs: needs, Invalid: aws.ErrValidation}
}

type service struct{}

// getCallerIdentity needs no permission, as on AWS. An access key appears as a user, and a
// function as a session of a role that is named after its app.
func (service) getCallerIdentity(_ context.Context, r *aws.Request, _ *getCallerIdentityRequest) (*getCallerIdentityResponse, error) {
	id := string(r.Caller.ID)
	out := &getCallerIdentityResponse{Account: arn.Account, UserID: id, ARN: arn.New("iam", "user/"+id)}
	if r.Caller.IsFunction() {
		name, _, _ := strings.Cut(path.Base(id), ":")
		out.ARN = arn.New("sts", "assumed-role/"+string(r.Caller.App)+"/"+name)
	}
	return out, nil
}
