// Package secretsmanager serves GetSecretValue, with which a function reads its own secrets.
package secretsmanager

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// The version's list of secrets decides, not its permissions.
var needs = map[string]permission.Action{"GetSecretValue": ""}

// current is the only stage, because Covey keeps no earlier values.
const current = "AWSCURRENT"

// New returns the service.
func New(store *secrets.Store) *aws.Service {
	return &aws.Service{Model: describe(service{store}), Needs: needs, Invalid: errInvalidParameter}
}

type service struct{ store *secrets.Store }

func (s service) getSecretValue(ctx context.Context, r *aws.Request, in *getSecretValueRequest) (*getSecretValueResponse, error) {
	name := in.SecretID
	if _, resource, ok := arn.Parse(name, "secretsmanager"); ok {
		name = strings.TrimPrefix(resource, "secret:")
	}
	secret, value, err := s.store.Read(ctx, r.Caller, name)
	if errors.Is(err, secrets.ErrUnusable) {
		return nil, errResourceNotFound.New("%v.", err)
	} else if err != nil {
		return nil, err
	}
	out := &getSecretValueResponse{
		ARN: arn.New("secretsmanager", "secret:"+name), Name: name, CreatedDate: aws.TimeOf(time.UnixMilli(secret.GetUpdatedUnixMs())),
		VersionID: fmt.Sprintf("%032d", secret.GetRevision()), VersionStages: []string{current}, // clients require 32 characters
	}
	otherStage := in.VersionStage != "" && in.VersionStage != current
	otherVersion := in.VersionID != "" && in.VersionID != out.VersionID
	if otherStage || otherVersion {
		return nil, errResourceNotFound.New("Covey keeps only the current value of a secret.")
	}
	if utf8.Valid(value) {
		out.SecretString = string(value)
	} else {
		out.SecretBinary = value
	}
	return out, nil
}
