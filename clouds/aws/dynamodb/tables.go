package dynamodb

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/api/aws"
)

type createTableInput struct {
	tableSettings
	KeySchema                                     keySchema
	GlobalSecondaryIndexes, LocalSecondaryIndexes []indexInput
	// Tags are accepted, and not kept.
	Tags []struct{ Key, Value string }
}

func (in createTableInput) validate(v *violations) {
	v.name("tableName", in.TableName, minNewName)
	in.tableSettings.validate(v)
	in.KeySchema.validate(v, "keySchema")
	for i, index := range in.GlobalSecondaryIndexes {
		index.validate(v, fmt.Sprintf("globalSecondaryIndexes.%d.member", i+1))
	}
	for i, index := range in.LocalSecondaryIndexes {
		index.validate(v, fmt.Sprintf("localSecondaryIndexes.%d.member", i+1))
	}
}

func (in createTableInput) definition() (d typed.Definition, err error) {
	if len(in.LocalSecondaryIndexes) > maxLocalIndexes || len(in.GlobalSecondaryIndexes) > typed.MaxIndexes-maxLocalIndexes {
		return d, invalid("A table can have %d global and %d local secondary indexes", typed.MaxIndexes-maxLocalIndexes, maxLocalIndexes)
	}
	if d.Key, err = in.KeySchema.key(in.AttributeDefinitions); err != nil {
		return d, err
	}
	for i, index := range slices.Concat(in.LocalSecondaryIndexes, in.GlobalSecondaryIndexes) {
		if err := index.addTo(&d, in.AttributeDefinitions, i < len(in.LocalSecondaryIndexes)); err != nil {
			return d, err
		}
	}
	if len(d.KeyAttributes()) != len(in.AttributeDefinitions) {
		return d, invalid("Number of attributes in KeySchema does not exactly match number of attributes defined in AttributeDefinitions")
	}
	if in.BillingMode == "" && in.ProvisionedThroughput == nil {
		return d, invalid("ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED")
	}
	return d, nil
}

type changedTableOutput struct{ TableDescription *tableDescription }

// createTable returns a table that is ready. If it exists, any caller that may use it learns so, because
// many programs begin by creating their tables.
func (s service) createTable(ctx context.Context, r *aws.Request, in createTableInput) (*changedTableOutput, error) {
	d, err := in.definition()
	if err != nil {
		return nil, err
	}
	if err := state.CheckSourceName(in.TableName); err != nil {
		return nil, attribute.Errorf("Covey does not support this table %v", err)
	}
	key, err := r.ParseSource(state.TableSource, "table/", in.TableName)
	if err != nil {
		return nil, err
	}
	source := trigger.SourceWithDefaults(&clusterpb.Source{Kind: string(key.Kind), App: string(key.App), Name: key.Name, CreatedByFunction: r.Caller.IsFunction()})
	if err := in.applyTo(source, &d); err != nil {
		return nil, err
	}
	exists := errInUse.New("Table already exists: %s", key.Name)
	if s.control.View().Source(key) != nil && mayKnow(r, key) {
		return nil, exists
	}
	if err := r.MayManage(source); err != nil {
		return nil, err
	}
	if r.Caller.IsFunction() && len(s.control.View().Sources(key.App, key.Kind)) >= aws.MaxCreated {
		return nil, errLimit.New("Functions cannot create tables in an app that has %d.", aws.MaxCreated)
	}
	err = s.save(ctx, r, source, d)
	if aws.Refused(err, clusterpb.RefusalCode_REFUSAL_CODE_EXISTS) {
		return nil, exists
	} else if err != nil {
		return nil, err
	}
	return s.describeChanged(ctx, r, key)
}

// save stores a table with a new definition.
func (s service) save(ctx context.Context, r *aws.Request, source *clusterpb.Source, d typed.Definition) error {
	d.CopyTo(source)
	_, err := typed.DefinitionOf(source)
	if err == nil {
		err = trigger.CheckSource(source)
	}
	if err != nil {
		return invalid("%v", err)
	}
	return r.Save(ctx, s.control, source)
}

// describeChanged makes a table's writers follow its new definition, and describes it.
func (s service) describeChanged(ctx context.Context, r *aws.Request, key state.SourceKey) (*changedTableOutput, error) {
	view, err := s.control.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	source := view.Source(key)
	if !typed.Is(source) {
		return nil, typed.ErrNoTable
	}
	status, err := s.tables.Status(ctx, source)
	if err != nil {
		return nil, err
	}
	description, err := describe(r, source, status)
	return &changedTableOutput{description}, err
}

// change saves what edit makes of a copy of a table.
func (s service) change(ctx context.Context, r *aws.Request, name string, edit func(*clusterpb.Source, *typed.Definition) error) (*changedTableOutput, error) {
	for range aws.MaxConflicts {
		source, err := s.find(ctx, r, name)
		if err != nil {
			return nil, err
		}
		if err := r.MayManage(source); err != nil {
			return nil, err
		}
		source = proto.CloneOf(source)
		d, err := typed.DefinitionOf(source)
		if err != nil {
			return nil, err
		}
		if err := edit(source, &d); err != nil {
			return nil, err
		}
		err = s.save(ctx, r, source, d)
		if err == nil {
			return s.describeChanged(ctx, r, state.SourceKeyOf(source))
		} else if !aws.Refused(err, clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT) {
			return nil, err
		}
	}
	return nil, errInUse.New("Other requests keep changing the table.")
}

type indexUpdate struct {
	Create *indexInput
	Delete *struct{ IndexName string }
	Update *struct {
		IndexName string
		capacitySettings
	}
}

type updateTableInput struct {
	tableSettings
	GlobalSecondaryIndexUpdates []indexUpdate
}

func (in updateTableInput) validate(v *violations) {
	v.table("tableName", in.TableName)
	in.tableSettings.validate(v)
	if n := len(in.GlobalSecondaryIndexUpdates); n > 0 {
		v.count("globalSecondaryIndexUpdates", n, typed.MaxIndexes)
	}
	for i, update := range in.GlobalSecondaryIndexUpdates {
		if update.Create != nil {
			update.Create.validate(v, fmt.Sprintf("globalSecondaryIndexUpdates.%d.member.create", i+1))
		}
	}
}

func (s service) updateTable(ctx context.Context, r *aws.Request, in updateTableInput) (*changedTableOutput, error) {
	return s.change(ctx, r, in.TableName, func(source *clusterpb.Source, d *typed.Definition) error {
		if stream := in.StreamSpecification; stream != nil && !stream.StreamEnabled {
			for t := range s.control.View().SourceTriggers(state.SourceKeyOf(source)) {
				return errInUse.New("Trigger %s reads the table's changes; pause or delete it instead.", t.GetName())
			}
		}
		for _, update := range in.GlobalSecondaryIndexUpdates {
			if err := update.applyTo(d, in.AttributeDefinitions); err != nil {
				return err
			}
		}
		return in.applyTo(source, d)
	})
}

func (in indexUpdate) applyTo(d *typed.Definition, defined attributeDefinitions) error {
	checkGlobal := func(name string) error {
		if index := d.Index(name); index == nil || index.Local {
			return errNotFound.New("Requested resource not found: Index: %.255s not found", name)
		}
		return nil
	}
	if in.Update != nil {
		if err := checkGlobal(in.Update.IndexName); err != nil {
			return err
		}
	}
	if in.Delete != nil {
		if err := checkGlobal(in.Delete.IndexName); err != nil {
			return err
		}
		d.Indexes = slices.DeleteFunc(d.Indexes, func(index typed.Index) bool { return index.Name == in.Delete.IndexName })
	}
	if in.Create != nil {
		return in.Create.addTo(d, defined, false)
	}
	return nil
}

type timeToLiveSpecification struct {
	Enabled       *bool
	AttributeName string
}

type updateTimeToLiveInput struct {
	TableName               string
	TimeToLiveSpecification timeToLiveSpecification
}

func (in updateTimeToLiveInput) validate(v *violations) {
	v.table("tableName", in.TableName)
	ttl := in.TimeToLiveSpecification
	v.required("timeToLiveSpecification.enabled", ttl.Enabled != nil)
	v.length("timeToLiveSpecification.attributeName", ttl.AttributeName, len(ttl.AttributeName), 1, typed.MaxName)
}

type updateTimeToLiveOutput struct{ TimeToLiveSpecification timeToLiveSpecification }

func (s service) updateTimeToLive(ctx context.Context, r *aws.Request, in updateTimeToLiveInput) (*updateTimeToLiveOutput, error) {
	ttl := in.TimeToLiveSpecification
	_, err := s.change(ctx, r, in.TableName, func(_ *clusterpb.Source, d *typed.Definition) error {
		switch {
		case d.Expires != "" && d.Expires != ttl.AttributeName:
			return attribute.Errorf("TimeToLive is active on a different AttributeName: current AttributeName is %s", d.Expires)
		case d.Expires != "" && *ttl.Enabled:
			return attribute.Errorf("TimeToLive is already enabled")
		case d.Expires != "":
			d.Expires = ""
		case *ttl.Enabled:
			d.Expires = ttl.AttributeName
		default:
			return attribute.Errorf("TimeToLive is already disabled")
		}
		return nil
	})
	return &updateTimeToLiveOutput{ttl}, err
}

// deleteTable fails while a trigger uses the table.
func (s service) deleteTable(ctx context.Context, r *aws.Request, in tableInput) (*changedTableOutput, error) {
	source, err := s.find(ctx, r, in.TableName)
	if err != nil {
		return nil, err
	}
	if err := r.MayManage(source); err != nil {
		return nil, err
	}
	status, err := s.tables.Status(ctx, source)
	if err != nil {
		return nil, err
	}
	description, err := describe(r, source, status)
	if err != nil {
		return nil, err
	}
	if err := r.Remove(ctx, s.control, source); aws.Refused(err, clusterpb.RefusalCode_REFUSAL_CODE_IN_USE) {
		return nil, errInUse.New("%v", err)
	} else if err != nil {
		return nil, err
	}
	if _, err := s.broker.Commit(ctx, trigger.DropTxn(events.SourceName(source))); err != nil {
		r.Log.Warn().Err(err).Msg("the leader will remove the deleted table's items")
	}
	description.TableStatus = "DELETING"
	return &changedTableOutput{description}, nil
}
