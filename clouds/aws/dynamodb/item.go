package dynamodb

import (
	"context"
	"errors"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

// The values of ReturnValues.
const (
	none       = "NONE"
	allOld     = "ALL_OLD"
	updatedOld = "UPDATED_OLD"
	allNew     = "ALL_NEW"
	updatedNew = "UPDATED_NEW"
)

// projected holds the members of a read that select attributes. An expression is a pointer, because an
// empty one is an error.
type projected struct {
	ProjectionExpression     *string           `json:",omitzero"`
	ExpressionAttributeNames map[string]string `json:",omitzero"`
	// AttributesToGet is the only legacy parameter that Covey supports. Applications that otherwise
	// use expressions still send it, such as RealWorld.
	AttributesToGet []string `json:",omitzero"`
}

// projection returns the attributes to select, or nil for all. Call it after the request's other expressions.
func (in projected) projection(p *expression.Parser) (*expression.Projection, error) {
	if in.AttributesToGet == nil {
		return optional(in.ProjectionExpression, p.Projection)
	}
	if in.ProjectionExpression != nil || p.HasParsed() {
		return nil, attribute.Errorf("Can not use both expression and non-expression parameters in the same request: Non-expression parameters: {AttributesToGet}")
	}
	return expression.ProjectionOf(in.AttributesToGet)
}

// parse returns the projection of a request that has no other expression.
func (in projected) parse() (*expression.Projection, error) {
	p, err := expression.NewParser(in.ExpressionAttributeNames, nil)
	if err != nil {
		return nil, err
	}
	projection, err := in.projection(p)
	if err != nil {
		return nil, err
	}
	return projection, p.Finish()
}

// optional parses an expression, unless it is absent.
func optional[T any](text *string, parse func(string) (*T, error)) (*T, error) {
	if text == nil {
		return nil, nil
	}
	return parse(*text)
}

func condition(p *expression.Parser, parameter string, text *string) (*expression.Condition, error) {
	return optional(text, func(text string) (*expression.Condition, error) { return p.Condition(parameter, text) })
}

// getAction is a read of one item, alone or in a transaction.
type getAction struct {
	TableName string
	Key       attribute.Item
	projected
}

func (in getAction) validate(v *violations) {
	v.table("tableName", in.TableName)
	v.required("key", in.Key != nil)
}

type getItemInput struct {
	getAction
	ConsistentRead bool
	metered
}

func (in getItemInput) validate(v *violations) {
	in.getAction.validate(v)
	in.metered.validate(v)
}

type getItemOutput struct {
	Item             attribute.Item    `json:",omitzero"`
	ConsumedCapacity *consumedCapacity `json:",omitzero"`
}

func (s service) getItem(ctx context.Context, r *aws.Request, in getItemInput) (*getItemOutput, error) {
	projection, err := in.parse()
	if err != nil {
		return nil, err
	}
	t, err := s.open(ctx, r, in.TableName)
	if err != nil {
		return nil, err
	}
	if err := t.may(permission.Get, in.Key); err != nil {
		return nil, err
	}
	ref, err := t.Ref(in.Key)
	if err != nil {
		return nil, err
	}
	items, err := s.tables.Get(ctx, ref)
	if err != nil {
		return nil, err
	}
	m := in.meter()
	m.read(t, nil, items[0].Size(), readCost(in.ConsistentRead))
	return &getItemOutput{Item: projection.Apply(items[0]), ConsumedCapacity: m.single()}, nil
}

// conditional holds the members that every write has, alone or in a transaction.
type conditional struct {
	TableName                           string
	ConditionExpression                 *string
	ExpressionAttributeNames            map[string]string
	ExpressionAttributeValues           attribute.Item
	ReturnValuesOnConditionCheckFailure string
}

func (in conditional) validate(v *violations) {
	v.table("tableName", in.TableName)
	v.enum("returnValuesOnConditionCheckFailure", in.ReturnValuesOnConditionCheckFailure, allOld, none)
}

type putAction struct {
	conditional
	Item attribute.Item
}

type updateAction struct {
	conditional
	Key              attribute.Item
	UpdateExpression *string
}

// keyAction is a deletion or a check.
type keyAction struct {
	conditional
	Key attribute.Item
}

// write is any of the four kinds of write.
type write struct {
	conditional
	// needs is Get for a check.
	needs permission.Action
	// item is the item of a put, and otherwise the key.
	item       attribute.Item
	isUpdate   bool
	updateText *string

	// parse sets these.
	condition *expression.Condition
	update    *expression.Update
}

func (in putAction) write() *write {
	return &write{conditional: in.conditional, needs: permission.Put, item: in.Item}
}

func (in updateAction) write() *write {
	return &write{conditional: in.conditional, needs: permission.Put, item: in.Key, isUpdate: true, updateText: in.UpdateExpression}
}

func (in keyAction) write(needs permission.Action) *write {
	return &write{conditional: in.conditional, needs: needs, item: in.Key}
}

func (w *write) isPut() bool { return w.needs == permission.Put && !w.isUpdate }

func (w *write) validate(v *violations) {
	w.conditional.validate(v)
	if w.isPut() {
		v.required("item", w.item != nil)
	} else {
		v.required("key", w.item != nil)
	}
}

// parse checks all that needs no table.
func (w *write) parse() error {
	p, err := expression.NewParser(w.ExpressionAttributeNames, w.ExpressionAttributeValues)
	if err != nil {
		return err
	}
	if w.update, err = optional(w.updateText, p.Update); err != nil {
		return err
	}
	if w.condition, err = condition(p, "ConditionExpression", w.ConditionExpression); err != nil {
		return err
	}
	if err := p.Finish(); err != nil {
		return err
	}
	return w.item.CheckLimits()
}

// authorize checks the write's own action, and get if any answer to it can hold stored values.
func (w *write) authorize(t table, returnsValues bool) error {
	if err := t.may(w.needs, w.item); err != nil {
		return err
	}
	if returnsValues || w.ReturnValuesOnConditionCheckFailure == allOld {
		return t.may(permission.Get, w.item)
	}
	return nil
}

// on checks a parsed write against its table.
func (w *write) on(t table) (planned typed.Write, err error) {
	switch {
	case w.isPut():
		planned, err = t.Put(w.item)
	case w.isUpdate:
		planned, err = t.Update(w.item, w.update)
	case w.needs == permission.Delete:
		planned, err = t.Delete(w.item)
	default:
		planned, err = t.Check(w.item)
	}
	planned.Condition = w.condition
	return planned, err
}

// itemOnFailure returns what the caller has asked to see of an item whose condition is false.
func (w *write) itemOnFailure(result typed.Result) attribute.Item {
	if w.ReturnValuesOnConditionCheckFailure == allOld {
		return result.Old
	}
	return nil
}

// returning holds the members that a write has only outside a transaction.
type returning struct {
	ReturnValues string
	meteredWrite
}

func (in returning) validateWith(w *write, v *violations) {
	w.validate(v)
	v.enum("returnValues", in.ReturnValues, allNew, updatedOld, allOld, none, updatedNew)
	in.meteredWrite.validate(v)
}

type putItemInput struct {
	putAction
	returning
}

type updateItemInput struct {
	updateAction
	returning
}

type deleteItemInput struct {
	keyAction
	returning
}

func (in putItemInput) validate(v *violations)    { in.validateWith(in.write(), v) }
func (in updateItemInput) validate(v *violations) { in.validateWith(in.write(), v) }
func (in deleteItemInput) validate(v *violations) { in.validateWith(in.write(permission.Delete), v) }

type writeItemOutput struct {
	Attributes            attribute.Item     `json:",omitzero"`
	ConsumedCapacity      *consumedCapacity  `json:",omitzero"`
	ItemCollectionMetrics *collectionMetrics `json:",omitzero"`
}

func (s service) putItem(ctx context.Context, r *aws.Request, in putItemInput) (*writeItemOutput, error) {
	return s.writeItem(ctx, r, in.write(), in.returning)
}

func (s service) updateItem(ctx context.Context, r *aws.Request, in updateItemInput) (*writeItemOutput, error) {
	return s.writeItem(ctx, r, in.write(), in.returning)
}

func (s service) deleteItem(ctx context.Context, r *aws.Request, in deleteItemInput) (*writeItemOutput, error) {
	return s.writeItem(ctx, r, in.write(permission.Delete), in.returning)
}

func (s service) writeItem(ctx context.Context, r *aws.Request, w *write, in returning) (*writeItemOutput, error) {
	returnsValues := in.ReturnValues != "" && in.ReturnValues != none
	if returnsValues && !w.isUpdate && in.ReturnValues != allOld {
		return nil, attribute.Errorf("ReturnValues can only be ALL_OLD or NONE")
	}
	if err := w.parse(); err != nil {
		return nil, err
	}
	t, err := s.open(ctx, r, w.TableName)
	if err != nil {
		return nil, err
	}
	if err := w.authorize(t, returnsValues); err != nil {
		return nil, err
	}
	planned, err := w.on(t)
	if err != nil {
		return nil, err
	}
	m := in.meter()
	planned.WantOld = returnsValues || m != nil
	collections, err := s.collections(ctx, in.meteredWrite, []table{t}, []typed.Write{planned})
	if err != nil {
		return nil, err
	}

	results, err := s.tables.Write(ctx, typed.Token{}, planned)
	if errors.Is(err, typed.ErrCanceled) {
		return nil, w.failure(results[0])
	} else if err != nil {
		return nil, err
	}
	m.write(t, results[0], plainCost)
	out := &writeItemOutput{Attributes: w.returned(in.ReturnValues, results[0]), ConsumedCapacity: m.single()}
	if metrics := collections[t.name]; len(metrics) > 0 {
		out.ItemCollectionMetrics = &metrics[0]
	}
	return out, nil
}

const conditionFailed = "The conditional request failed"

// failure returns the error of a single write that was canceled.
func (w *write) failure(result typed.Result) error {
	if !errors.Is(result.Err, typed.ErrCondition) {
		return result.Err
	}
	e := errCondition.New(conditionFailed)
	if item := w.itemOnFailure(result); item != nil {
		return e.With("Item", item)
	}
	return e
}

// returned selects the attributes that ReturnValues asks for, or nil if there are none.
func (w *write) returned(which string, result typed.Result) (item attribute.Item) {
	switch which {
	case allOld:
		item = result.Old
	case allNew:
		item = result.New
	case updatedOld:
		item = w.update.UpdatedOld(result.Old)
	case updatedNew:
		item = w.update.UpdatedNew(result.New)
	}
	if len(item) == 0 {
		return nil
	}
	return item
}
