// Package ssm serves Parameter Store's GetParameter, with which a function reads its own secrets.
package ssm

import (
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// The version's list of secrets decides, not its permissions.
var needs = map[string]permission.Action{"GetParameter": ""}

// New returns the service.
func New(store *secrets.Store) *aws.Service {
	return &aws.Service{Model: describe(service{store}), Needs: needs, Invalid: aws.ErrValidation}
}

type service struct{ store *secrets.Store }

// getParameter returns the secret prod/db for the parameter /prod/db. It always decrypts, because
// it cannot know whether the program expects a String or a SecureString.
func (s service) getParameter(ctx context.Context, r *aws.Request, in *getParameterRequest) (*getParameterResult, error) {
	path := in.Name
	if _, resource, ok := arn.Parse(path, "ssm"); ok {
		path = strings.TrimPrefix(resource, "parameter")
	}
	name := strings.TrimPrefix(strings.TrimPrefix(path, "/aws/reference/secretsmanager/"), "/")
	secret, value, err := s.store.Read(ctx, r.Caller, name)
	switch {
	case errors.Is(err, secrets.ErrUnusable):
		return nil, errParameterNotFound.New("%v.", err)
	case err != nil:
		return nil, err
	case !utf8.Valid(value):
		return nil, aws.ErrValidation.New("The secret %s is not text; read it with GetSecretValue.", name)
	}
	return &getParameterResult{Parameter: parameter{
		ARN: arn.New("ssm", "parameter/"+name), Name: path, Type: "SecureString", DataType: "text", Value: string(value),
		Version: new(int64(secret.GetRevision())), LastModifiedDate: new(float64(secret.GetUpdatedUnixMs()) / 1000),
	}}, nil
}
