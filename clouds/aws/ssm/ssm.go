// Package ssm serves Parameter Store's operations with which a function reads its own secrets.
package ssm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// The version's list of secrets decides, not its permissions.
var needs = map[string]permission.Action{"GetParameter": "", "GetParameters": "", "GetParametersByPath": ""}

// New returns the service.
func New(store *secrets.Store) *aws.Service {
	return &aws.Service{Model: describe(service{store}), Needs: needs, Invalid: aws.ErrValidation}
}

type service struct{ store *secrets.Store }

// pageSize is the most parameters that SSM returns at once.
const pageSize = 10

func (s service) getParameter(ctx context.Context, r *aws.Request, in *getParameterRequest) (*getParameterResult, error) {
	p, err := s.read(ctx, r, in.Name)
	if errors.Is(err, secrets.ErrUnusable) {
		return nil, errParameterNotFound.New("%v.", err)
	}
	return &getParameterResult{Parameter: p}, err
}

func (s service) getParameters(ctx context.Context, r *aws.Request, in *getParametersRequest) (*getParametersResult, error) {
	out := &getParametersResult{Parameters: []parameter{}, InvalidParameters: []string{}}
	for _, name := range in.Names {
		switch p, err := s.read(ctx, r, name); {
		case errors.Is(err, secrets.ErrUnusable):
			out.InvalidParameters = append(out.InvalidParameters, name)
		case err != nil:
			return nil, err
		default:
			out.Parameters = append(out.Parameters, p)
		}
	}
	return out, nil
}

// getParametersByPath returns the secrets below a path that the function lists.
func (s service) getParametersByPath(ctx context.Context, r *aws.Request, in *getParametersByPathRequest) (*getParametersByPathResult, error) {
	if r.Caller.Function == nil {
		return nil, fmt.Errorf("%w: only functions can read secrets", auth.ErrDenied)
	}
	if len(in.ParameterFilters) > 0 {
		return nil, aws.ErrValidation.New("Covey has no ParameterFilters; select the parameters by Path.")
	}
	var paths []string
	for _, ref := range state.SecretRefs(r.Caller.Function.Config) {
		path := "/" + ref.Name
		rest, below := strings.CutPrefix(path, strings.TrimSuffix(in.Path, "/")+"/")
		selected := below && (in.Recursive || !strings.Contains(rest, "/"))
		if selected && path > in.NextToken {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)
	out := &getParametersByPathResult{Parameters: []parameter{}}
	size := pageSize
	if in.MaxResults != nil {
		size = int(*in.MaxResults)
	}
	if size < 1 || size > pageSize {
		return nil, aws.ErrValidation.New("MaxResults is %d; it must be 1 to %d.", size, pageSize)
	}
	if len(paths) > size {
		paths = paths[:size]
		out.NextToken = paths[size-1]
	}
	for _, path := range paths {
		p, err := s.read(ctx, r, path)
		if err != nil {
			return nil, err
		}
		out.Parameters = append(out.Parameters, p)
	}
	return out, nil
}

// read returns the secret prod/db for the parameter /prod/db. It always decrypts, because
// it cannot know whether the program expects a String or a SecureString.
func (s service) read(ctx context.Context, r *aws.Request, path string) (parameter, error) {
	if _, resource, ok := arn.Parse(path, "ssm"); ok {
		path = strings.TrimPrefix(resource, "parameter")
	}
	if strings.Contains(path, ":") {
		return parameter{}, aws.ErrValidation.New("Covey keeps only the current value of a parameter; ask for %.200q without a version or label.", path)
	}
	name := strings.TrimPrefix(strings.TrimPrefix(path, "/aws/reference/secretsmanager/"), "/")
	secret, value, err := s.store.Read(ctx, r.Caller, name)
	if err != nil {
		return parameter{}, err
	}
	if !utf8.Valid(value) {
		return parameter{}, aws.ErrValidation.New("The secret %s is not text; read it with GetSecretValue.", name)
	}
	return parameter{
		ARN: arn.New("ssm", "parameter/"+name), Name: path, Type: "SecureString", DataType: "text", Value: string(value),
		Version: new(int64(secret.GetRevision())), LastModifiedDate: aws.TimeOf(time.UnixMilli(secret.GetUpdatedUnixMs())),
	}, nil
}
