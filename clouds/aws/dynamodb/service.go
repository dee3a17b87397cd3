// Package dynamodb serves typed tables through the Amazon DynamoDB API; see docs/guides/aws-services.md.
//
// Its requests are declared by hand, unlike those of the other services, and a parameter that is not
// declared is refused by name. So nothing that a client sends is ignored by accident.
//
// A function needs the action get, put or delete for each item that it names, and list for a query or
// a scan. A write that returns stored values also needs get. Any other caller needs the read scope to
// read, invoke to write, and deploy to create, change or delete a table.
package dynamodb

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
)

// maxValues limits the JSON tokens of a request. It fits an item of 400 KB that is one list of digits.
const maxValues = 1 << 20

var (
	errCondition  = code("ConditionalCheckFailedException", http.StatusBadRequest)
	errCanceled   = code("TransactionCanceledException", http.StatusBadRequest)
	errTokenUsed  = code("IdempotentParameterMismatchException", http.StatusBadRequest)
	errNotFound   = code("ResourceNotFoundException", http.StatusBadRequest)
	errInUse      = code("ResourceInUseException", http.StatusBadRequest)
	errLimit      = code("LimitExceededException", http.StatusBadRequest)
	errThrottling = code("ThrottlingException", http.StatusBadRequest)
	errServer     = code("InternalServerError", http.StatusInternalServerError)
)

func code(name string, status int) aws.Code { return aws.Code{Name: name, Query: name, Status: status} }

// Broker deletes the items of a deleted table.
type Broker interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

type service struct {
	tables  *typed.Store
	broker  Broker
	sources *publish.Publisher
	control rest.Control
}

// New returns the service.
func New(tables *typed.Store, broker Broker, sources *publish.Publisher, control rest.Control) *aws.Service {
	s := service{tables, broker, sources, control}
	api := &aws.Service{
		Model:   aws.Model{Name: "dynamodb", Target: "DynamoDB_20120810", Operations: map[string]aws.Operation{}},
		Needs:   map[string]permission.Action{},
		Invalid: aws.ErrValidation, Unmarshal: unmarshal, MaxValues: maxValues,
	}
	for _, op := range []struct {
		name  string
		needs permission.Action // "" if it depends on the items
		run   aws.Operation
	}{
		{"GetItem", permission.Get, bind(s.getItem)},
		{"PutItem", permission.Put, bind(s.putItem)},
		{"UpdateItem", permission.Put, bind(s.updateItem)},
		{"DeleteItem", permission.Delete, bind(s.deleteItem)},
		{"Query", permission.Scan, bind(s.query)},
		{"Scan", permission.Scan, bind(s.scan)},
		{"BatchGetItem", permission.Get, bind(s.batchGetItem)},
		{"BatchWriteItem", "", bind(s.batchWriteItem)},
		{"TransactGetItems", permission.Get, bind(s.transactGetItems)},
		{"TransactWriteItems", "", bind(s.transactWriteItems)},
		{"ListTables", "", bind(s.listTables)},
		{"DescribeTable", permission.Describe, bind(s.describeTable)},
		{"DescribeTimeToLive", permission.Describe, bind(s.describeTimeToLive)},
		{"CreateTable", permission.Manage, bind(s.createTable)},
		{"UpdateTable", permission.Manage, bind(s.updateTable)},
		{"UpdateTimeToLive", permission.Manage, bind(s.updateTimeToLive)},
		{"DeleteTable", permission.Manage, bind(s.deleteTable)},
	} {
		api.Operations[op.name] = op.run
		api.Needs[op.name] = op.needs
	}
	return api
}

// input is a request that can check its members against DynamoDB's model.
type input interface{ validate(*violations) }

// bind makes an operation of a method.
func bind[In input, Out any](method func(context.Context, *aws.Request, In) (*Out, error)) aws.Operation {
	return func(ctx context.Context, r *aws.Request, decode func(any) error) (any, error) {
		var in In
		if err := decode(&in); err != nil {
			return nil, err
		}
		var found violations
		in.validate(&found)
		if err := found.err(); err != nil {
			return nil, err
		}
		out, err := method(ctx, r, in)
		return out, translate(err)
	}
}

// unmarshal decodes a request, and refuses the parameters that it does not declare.
func unmarshal(body []byte, in any) error {
	err := json.Unmarshal(body, in, json.RejectUnknownMembers(true))
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok || !errors.Is(err, json.ErrUnknownName) {
		return translate(err)
	}
	name := e.JSONPointer.LastToken()
	successor := map[string]string{
		"AttributeUpdates": "UpdateExpression",
		"Expected":         "ConditionExpression", "ConditionalOperator": "ConditionExpression or FilterExpression",
		"KeyConditions": "KeyConditionExpression", "QueryFilter": "FilterExpression", "ScanFilter": "FilterExpression",
	}[name]
	if successor != "" {
		return aws.ErrValidation.New("Covey does not support the legacy parameter %s; use %s.", name, successor)
	}
	return aws.ErrValidation.New("Covey does not support the parameter %.100s.", name)
}

// translate gives an error the type that DynamoDB's clients expect. Package aws maps the others.
func translate(err error) error {
	if e, ok := errors.AsType[*attribute.Error](err); ok {
		return aws.ErrValidation.New("%s", e.Message)
	}
	switch {
	case errors.Is(err, errdefs.ErrOutcomeUnknown):
		return errServer.New("The write may or may not have been applied: %v", err)
	case errors.Is(err, typed.ErrContended):
		return errThrottling.New("%v", typed.ErrContended)
	case errors.Is(err, typed.ErrTokenReused):
		return errTokenUsed.New("%v", err)
	case errors.Is(err, typed.ErrNoTable):
		return errNotFound.New("Requested resource not found")
	}
	return err
}

// table is a table that a request names, and that the caller may know of.
type table struct {
	*typed.Table
	request *aws.Request
	// name is as the request has it, which may be an ARN.
	name string
}

// find returns the definition of a typed table. A caller that may not use it does not learn whether it exists.
func (s service) find(ctx context.Context, r *aws.Request, name string) (*clusterpb.Source, error) {
	key, err := r.ParseSource(state.TableSource, "table/", name)
	if err != nil {
		return nil, err
	}
	if !mayKnow(r, key) {
		// This records the denial, and names the permission that is missing.
		err := may(r, key, cmp.Or(r.Needs(), permission.Put), "")
		return nil, cmp.Or(err, auth.ErrDenied)
	}
	source, err := s.sources.Source(ctx, key)
	switch {
	case errors.Is(err, publish.ErrNoSource):
		return nil, errNotFound.New("Requested resource not found: Table: %.255s not found in app %s; declare it under sources in covey.yaml, with its key", key.Name, key.App)
	case err != nil:
		return nil, err
	case !typed.Is(source):
		return nil, errNotFound.New("Requested resource not found: Table: %s holds plain values; DynamoDB's API serves only tables that were created with a key", key.Name)
	}
	return source, nil
}

// mayKnow reports whether the caller may do anything with a table. It records nothing.
func mayKnow(r *aws.Request, key state.SourceKey) bool {
	if r.Caller.IsFunction() {
		return r.Caller.Lists(string(key.Kind), string(key.App), key.Name)
	}
	return r.Caller.Sees(key.App) && (r.Caller.Any(auth.Read) || r.Caller.Any(auth.Invoke))
}

func (s service) open(ctx context.Context, r *aws.Request, name string) (table, error) {
	source, err := s.find(ctx, r, name)
	if err != nil {
		return table{}, err
	}
	t, err := s.tables.Open(ctx, source)
	return table{t, r, name}, err
}

// may authorizes an action on the partition of an item or a key. If that is nil, or its partition key is no
// string, a permission with a prefix does not apply.
func (t table) may(action permission.Action, item attribute.Item) error {
	partition, _ := item[t.Key[0].Name].(attribute.String)
	return may(t.request, state.SourceKeyOf(t.Source), action, string(partition))
}

func may(r *aws.Request, key state.SourceKey, action permission.Action, partition string) error {
	scope := auth.Read
	if action == permission.Put || action == permission.Delete {
		scope = auth.Invoke
	}
	return r.Caller.May(scope, permission.Request{Kind: string(key.Kind), App: string(key.App), Name: key.Name, Key: partition, Action: action})
}
