package dynamodb

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
)

// maxListed is DynamoDB's limit on a page of ListTables.
const maxListed = 100

const active = "ACTIVE"

type listTablesInput struct {
	ExclusiveStartTableName string
	Limit                   *int64
}

func (in listTablesInput) validate(v *violations) { v.between("limit", in.Limit, 1, maxListed) }

type listTablesOutput struct {
	TableNames             []string
	LastEvaluatedTableName string `json:",omitzero"`
}

// listTables lists the typed tables of the caller's app that it may use.
func (s service) listTables(_ context.Context, r *aws.Request, in listTablesInput) (*listTablesOutput, error) {
	app := aws.App(r.Caller, "")
	if !r.Caller.IsFunction() {
		if err := r.Caller.Allows(auth.Read, app); err != nil {
			return nil, err
		}
	}
	out := &listTablesOutput{}
	limit := int(*cmp.Or(in.Limit, new(int64(maxListed))))
	for _, source := range s.control.View().Sources(app, state.TableSource) {
		if !typed.Is(source) || source.GetName() <= in.ExclusiveStartTableName || !mayKnow(r, state.SourceKeyOf(source)) {
			continue
		}
		if len(out.TableNames) == limit {
			out.LastEvaluatedTableName = out.TableNames[limit-1]
			break
		}
		out.TableNames = append(out.TableNames, source.GetName())
	}
	return out, nil
}

type tableInput struct{ TableName string }

func (in tableInput) validate(v *violations) { v.table("tableName", in.TableName) }

type throughputDescription struct {
	throughput
	NumberOfDecreasesToday int
}

type indexDescription struct {
	IndexName, IndexArn string
	KeySchema           keySchema
	Projection          indexProjection
	// A local index lacks these.
	IndexStatus           string                 `json:",omitzero"`
	Backfilling           bool                   `json:",omitzero"`
	ProvisionedThroughput *throughputDescription `json:",omitzero"`
}

type tableDescription struct {
	TableName, TableArn, TableStatus string
	CreationDateTime                 float64
	AttributeDefinitions             attributeDefinitions
	KeySchema                        keySchema
	GlobalSecondaryIndexes           []indexDescription `json:",omitzero"`
	LocalSecondaryIndexes            []indexDescription `json:",omitzero"`
	ItemCount, TableSizeBytes        uint64
	BillingModeSummary               struct{ BillingMode string }
	ProvisionedThroughput            throughputDescription
	StreamSpecification              *streamSpecification `json:",omitzero"`
	LatestStreamArn                  string               `json:",omitzero"`
	DeletionProtectionEnabled        bool
}

type describeTableOutput struct{ Table *tableDescription }

func (s service) describeTable(ctx context.Context, r *aws.Request, in tableInput) (*describeTableOutput, error) {
	source, status, err := s.inspect(ctx, r, in.TableName)
	if err != nil {
		return nil, err
	}
	description, err := describe(r, source, status)
	return &describeTableOutput{description}, err
}

// inspect returns a table's definition and the state of its data, if the caller may describe it.
func (s service) inspect(ctx context.Context, r *aws.Request, name string) (*clusterpb.Source, typed.Status, error) {
	source, err := s.find(ctx, r, name)
	if err != nil {
		return nil, typed.Status{}, err
	}
	if r.Caller.IsFunction() { // find has let others in, and a writer needs to know the key
		if err := may(r, state.SourceKeyOf(source), permission.Describe, ""); err != nil {
			return nil, typed.Status{}, err
		}
	}
	status, err := s.tables.Status(ctx, source)
	return source, status, err
}

func describe(r *aws.Request, source *clusterpb.Source, status typed.Status) (*tableDescription, error) {
	d, err := typed.DefinitionOf(source)
	if err != nil {
		return nil, err
	}
	out := &tableDescription{
		TableName: source.GetName(), TableArn: tableARN(r, source), TableStatus: active, KeySchema: schemaOf(d.Key),
		CreationDateTime: float64(source.GetCreatedUnixMs()) / 1000, ItemCount: status.Items, TableSizeBytes: status.Bytes,
	}
	out.BillingModeSummary.BillingMode = perRequest
	if t := source.GetThroughput(); t != nil {
		out.BillingModeSummary.BillingMode = provisioned
		out.ProvisionedThroughput.throughput = throughput{t.GetReadUnits(), t.GetWriteUnits()}
	}
	if status.Items == 0 {
		out.TableSizeBytes = 0 // the rest is bookkeeping
	}
	if d.Images != "" {
		out.StreamSpecification = &streamSpecification{StreamEnabled: true, StreamViewType: d.Images.ViewType()}
		out.LatestStreamArn = format.StreamARN(source.GetName())
	}
	for _, a := range d.KeyAttributes() {
		out.AttributeDefinitions = append(out.AttributeDefinitions, attributeDefinition{a.Name, string(a.Type)})
	}
	for _, index := range d.Indexes {
		described := indexDescription{
			IndexName: index.Name, IndexArn: out.TableArn + "/index/" + index.Name, KeySchema: schemaOf(index.Key), Projection: projectionOf(index),
		}
		if index.Local {
			out.LocalSecondaryIndexes = append(out.LocalSecondaryIndexes, described)
			continue
		}
		described.ProvisionedThroughput = &out.ProvisionedThroughput
		described.IndexStatus = active
		if slices.Contains(status.Building, index.Name) {
			described.IndexStatus = "CREATING"
			described.Backfilling = true
		}
		out.GlobalSecondaryIndexes = append(out.GlobalSecondaryIndexes, described)
	}
	return out, nil
}

// tableARN returns the ARN by which the caller reaches a table; see aws.App.
func tableARN(r *aws.Request, source *clusterpb.Source) string {
	own := arn.New("dynamodb", "table/"+source.GetName())
	if state.AppName(source.GetApp()) == aws.App(r.Caller, "") {
		return own
	}
	return strings.Replace(own, arn.Account, source.GetApp(), 1)
}

type describeTimeToLiveOutput struct {
	TimeToLiveDescription struct {
		TimeToLiveStatus string
		AttributeName    string `json:",omitzero"`
	}
}

func (s service) describeTimeToLive(ctx context.Context, r *aws.Request, in tableInput) (*describeTimeToLiveOutput, error) {
	source, status, err := s.inspect(ctx, r, in.TableName)
	if err != nil {
		return nil, err
	}
	out := &describeTimeToLiveOutput{}
	ttl := &out.TimeToLiveDescription
	ttl.AttributeName = source.GetExpires()
	switch pending := status.ExpiryPending && status.Items > 0; {
	case ttl.AttributeName != "" && pending:
		ttl.TimeToLiveStatus = "ENABLING"
	case ttl.AttributeName != "":
		ttl.TimeToLiveStatus = "ENABLED"
	case pending:
		ttl.TimeToLiveStatus = "DISABLING"
	default:
		ttl.TimeToLiveStatus = "DISABLED"
	}
	return out, nil
}
