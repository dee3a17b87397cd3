package dynamodb

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

// DynamoDB's limits on a transaction.
const maxActions, maxToken = 100, 36

// reason says what has become of one action of a canceled transaction.
type reason struct {
	Code    string
	Message string         `json:",omitzero"`
	Item    attribute.Item `json:",omitzero"`
}

// MarshalJSON serves package aws, which encodes errors with the standard library.
func (r reason) MarshalJSON() ([]byte, error) {
	type plain reason
	return json.Marshal(plain(r))
}

// reasonOf accepts the error of a typed.Result.
func reasonOf(err error) reason {
	switch {
	case err == nil:
		return reason{Code: "None"}
	case errors.Is(err, typed.ErrCondition):
		return reason{Code: "ConditionalCheckFailed", Message: conditionFailed}
	}
	return reason{Code: "ValidationError", Message: err.Error()}
}

// canceled returns the error that lists the reasons, or nil if no action has failed.
func canceled(reasons []reason) error {
	var codes []string
	failed := false
	for _, r := range reasons {
		codes = append(codes, r.Code)
		failed = failed || r.Message != ""
	}
	if !failed {
		return nil
	}
	return errCanceled.New("Transaction cancelled, please refer cancellation reasons for specific reasons [%s]", strings.Join(codes, ", ")).
		With("CancellationReasons", reasons)
}

func repeatedItem() error {
	return attribute.Errorf("Transaction request cannot include multiple operations on one item")
}

type transactGetInput struct {
	TransactItems []struct{ Get *getAction }
	metered
}

func (in transactGetInput) validate(v *violations) {
	v.count("transactItems", len(in.TransactItems), maxActions)
	for i, item := range in.TransactItems {
		v.required(fmt.Sprintf("transactItems.%d.member.get", i+1), item.Get != nil)
		if item.Get != nil {
			item.Get.validate(v)
		}
	}
	in.metered.validate(v)
}

type transactGetOutput struct {
	Responses        []getItemOutput
	ConsumedCapacity []*consumedCapacity `json:",omitzero"`
}

func (s service) transactGetItems(ctx context.Context, r *aws.Request, in transactGetInput) (*transactGetOutput, error) {
	var gets []plannedGet
	var reasons []reason
	seen := itemSet{}
	for _, item := range in.TransactItems {
		projection, err := item.Get.parse()
		if err != nil {
			return nil, err
		}
		t, err := s.open(ctx, r, item.Get.TableName)
		if err != nil {
			return nil, err
		}
		if err := t.may(permission.Get, item.Get.Key); err != nil {
			return nil, err
		}
		ref, err := t.Ref(item.Get.Key)
		if err == nil && !seen.add(ref) {
			return nil, repeatedItem()
		}
		reasons = append(reasons, reasonOf(err))
		gets = append(gets, plannedGet{t, ref, projection})
	}
	if err := canceled(reasons); err != nil {
		return nil, err
	}

	items, err := s.tables.GetAll(ctx, refsOf(gets)...)
	if err != nil {
		return nil, err
	}
	out := &transactGetOutput{}
	m := in.meter()
	for i, get := range gets {
		m.read(get.table, nil, items[i].Size(), transactionCost)
		out.Responses = append(out.Responses, getItemOutput{Item: get.projection.Apply(items[i])})
	}
	out.ConsumedCapacity = m.all()
	return out, nil
}

type transactItem struct {
	ConditionCheck, Delete *keyAction
	Put                    *putAction
	Update                 *updateAction
}

// writes returns the actions that are set, which must be one.
func (in transactItem) writes() (all []*write) {
	if in.ConditionCheck != nil {
		all = append(all, in.ConditionCheck.write(permission.Get))
	}
	if in.Delete != nil {
		all = append(all, in.Delete.write(permission.Delete))
	}
	if in.Put != nil {
		all = append(all, in.Put.write())
	}
	if in.Update != nil {
		all = append(all, in.Update.write())
	}
	return all
}

type transactWriteInput struct {
	TransactItems      []transactItem
	ClientRequestToken *string
	meteredWrite
}

func (in transactWriteInput) validate(v *violations) {
	v.count("transactItems", len(in.TransactItems), maxActions)
	for i, item := range in.TransactItems {
		for _, w := range item.writes() {
			w.validate(v)
		}
		if check := item.ConditionCheck; check != nil {
			v.required(fmt.Sprintf("transactItems.%d.member.conditionCheck.conditionExpression", i+1), check.ConditionExpression != nil)
		}
		if update := item.Update; update != nil {
			v.required(fmt.Sprintf("transactItems.%d.member.update.updateExpression", i+1), update.UpdateExpression != nil)
		}
	}
	if token := in.ClientRequestToken; token != nil {
		v.length("clientRequestToken", *token, len(*token), 1, maxToken)
	}
	in.meteredWrite.validate(v)
}

// token hashes the decoded actions, so that the order of a client's maps does not matter.
func (in transactWriteInput) token() (typed.Token, error) {
	if in.ClientRequestToken == nil {
		return typed.Token{}, nil
	}
	sum := sha256.New()
	err := json.MarshalWrite(sum, in.TransactItems, json.Deterministic(true))
	return typed.Token{ID: *in.ClientRequestToken, Request: sum.Sum(nil)}, err
}

type transactWriteOutput struct {
	ConsumedCapacity      []*consumedCapacity            `json:",omitzero"`
	ItemCollectionMetrics map[string][]collectionMetrics `json:",omitempty"`
}

// transaction holds the actions of a request, each in three forms.
type transaction struct {
	actions []*write
	tables  []table
	writes  []typed.Write
}

func (s service) transactWriteItems(ctx context.Context, r *aws.Request, in transactWriteInput) (*transactWriteOutput, error) {
	txn, err := s.planTransaction(ctx, r, in)
	if err != nil {
		return nil, err
	}
	token, err := in.token()
	if err != nil {
		return nil, err
	}
	out := &transactWriteOutput{}
	if out.ItemCollectionMetrics, err = s.collections(ctx, in.meteredWrite, txn.tables, txn.writes); err != nil {
		return nil, err
	}
	results, err := s.tables.Write(ctx, token, txn.writes...)
	if errors.Is(err, typed.ErrCanceled) {
		return nil, txn.failure(results)
	} else if err != nil {
		return nil, err
	}
	m := in.meter()
	for i, result := range results {
		m.write(txn.tables[i], result, transactionCost)
	}
	out.ConsumedCapacity = m.all()
	return out, nil
}

// planTransaction checks and authorizes every action.
func (s service) planTransaction(ctx context.Context, r *aws.Request, in transactWriteInput) (txn transaction, _ error) {
	var reasons []reason
	seen := itemSet{}
	for _, item := range in.TransactItems {
		set := item.writes()
		if len(set) != 1 {
			return txn, attribute.Errorf("TransactItems can only contain one of Check, Put, Update or Delete")
		}
		w := set[0]
		if err := w.parse(); err != nil {
			return txn, err
		}
		t, err := s.open(ctx, r, w.TableName)
		if err != nil {
			return txn, err
		}
		if err := w.authorize(t, false); err != nil {
			return txn, err
		}
		if len(txn.tables) > 0 && t.Source.GetApp() != txn.tables[0].Source.GetApp() {
			return txn, attribute.Errorf("The tables of a transaction must belong to one app")
		}
		planned, err := w.on(t)
		if err == nil && !seen.add(planned.Ref) {
			return txn, repeatedItem()
		}
		planned.WantOld = in.meter() != nil
		reasons = append(reasons, reasonOf(err))
		txn.actions = append(txn.actions, w)
		txn.tables = append(txn.tables, t)
		txn.writes = append(txn.writes, planned)
	}
	return txn, canceled(reasons)
}

func (txn transaction) failure(results []typed.Result) error {
	reasons := make([]reason, len(results))
	for i, result := range results {
		reasons[i] = reasonOf(result.Err)
		if errors.Is(result.Err, typed.ErrCondition) {
			reasons[i].Item = txn.actions[i].itemOnFailure(result)
		}
	}
	return canceled(reasons)
}
