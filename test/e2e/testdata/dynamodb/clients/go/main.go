// Command bootstrap uses the table orders through AWS's SDK for Go, in a function or as a program.
// It is a module of its own, so that Covey does not depend on the SDK.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"reflect"

	"github.com/aws/aws-lambda-go/lambda"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/dynamodb/attributevalue"
	"github.com/aws/aws-sdk-go-v2/feature/dynamodb/expression"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
)

const table = "orders"

type order struct {
	Buyer  string           `dynamodbav:"buyer"`
	Placed int              `dynamodbav:"placed"`
	Total  int              `dynamodbav:"total"`
	Paid   bool             `dynamodbav:"paid"`
	Note   string           `dynamodbav:"note"`
	Scan   []byte           `dynamodbav:"scan"`
	Tags   []string         `dynamodbav:"tags,stringset"`
	Lines  []map[string]int `dynamodbav:"lines"`
}

type event struct{ Name string }

func main() {
	if os.Getenv("AWS_LAMBDA_RUNTIME_API") != "" {
		lambda.Start(handle)
	}
	fmt.Println(must(handle(context.Background(), event{Name: "go-outside"})))
}

func handle(ctx context.Context, e event) (string, error) {
	db := dynamodb.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	var orders []order
	for n := range 5 {
		o := order{Buyer: e.Name, Placed: n, Total: 10, Scan: []byte{0, 255}, Tags: []string{"é"}, Lines: []map[string]int{{"seed": n}}}
		must(db.PutItem(ctx, &dynamodb.PutItemInput{TableName: new(table), Item: must(attributevalue.MarshalMap(o))}))
		orders = append(orders, o)
	}
	failCondition(ctx, db, orders[0])
	transfer(ctx, db, orders[1], orders[2])
	orders[1].Total, orders[2].Total = 3, 17
	equal(query(ctx, db, e.Name), orders)

	_, err := db.GetItem(ctx, &dynamodb.GetItemInput{TableName: new("missing"), Key: orders[0].key()})
	errorOf[*types.ResourceNotFoundException](err)
	return "passed", nil
}

func failCondition(ctx context.Context, db *dynamodb.Client, o order) {
	expr := must(expression.NewBuilder().WithCondition(expression.Name("paid").Equal(expression.Value(true))).Build())
	_, err := db.DeleteItem(ctx, &dynamodb.DeleteItemInput{
		TableName: new(table), Key: o.key(),
		ConditionExpression: expr.Condition(), ExpressionAttributeNames: expr.Names(), ExpressionAttributeValues: expr.Values(),
		ReturnValuesOnConditionCheckFailure: types.ReturnValuesOnConditionCheckFailureAllOld,
	})
	equal(decode(errorOf[*types.ConditionalCheckFailedException](err).Item), o)
}

// transfer moves 7 twice, and the second time there is too little left.
func transfer(ctx context.Context, db *dynamodb.Client, from, to order) {
	add := func(o order, amount int) types.TransactWriteItem {
		total := expression.Name("total")
		expr := must(expression.NewBuilder().
			WithUpdate(expression.Set(total, total.Plus(expression.Value(amount)))).
			WithCondition(total.GreaterThanEqual(expression.Value(-amount)).And(expression.Name("lines").Size().Equal(expression.Value(1)))).
			Build())
		return types.TransactWriteItem{Update: &types.Update{
			TableName: new(table), Key: o.key(), UpdateExpression: expr.Update(),
			ConditionExpression: expr.Condition(), ExpressionAttributeNames: expr.Names(), ExpressionAttributeValues: expr.Values(),
			ReturnValuesOnConditionCheckFailure: types.ReturnValuesOnConditionCheckFailureAllOld,
		}}
	}
	items := []types.TransactWriteItem{add(to, 7), add(from, -7)}
	must(db.TransactWriteItems(ctx, &dynamodb.TransactWriteItemsInput{TransactItems: items}))
	_, err := db.TransactWriteItems(ctx, &dynamodb.TransactWriteItemsInput{TransactItems: items})
	reasons := errorOf[*types.TransactionCanceledException](err).CancellationReasons
	equal([]string{*reasons[0].Code, *reasons[1].Code}, []string{"None", "ConditionalCheckFailed"})
	equal(decode(reasons[1].Item).Total, 3)
}

func query(ctx context.Context, db *dynamodb.Client, buyer string) []order {
	expr := must(expression.NewBuilder().
		WithKeyCondition(expression.Key("buyer").Equal(expression.Value(buyer)).And(expression.Key("placed").Between(expression.Value(0), expression.Value(9)))).
		WithFilter(expression.Name("tags").Contains("é")).
		Build())
	pages := dynamodb.NewQueryPaginator(db, &dynamodb.QueryInput{
		TableName: new(table), Limit: new(int32(2)), KeyConditionExpression: expr.KeyCondition(), FilterExpression: expr.Filter(),
		ExpressionAttributeNames: expr.Names(), ExpressionAttributeValues: expr.Values(),
	})
	var orders []order
	for range 3 {
		for _, item := range must(pages.NextPage(ctx)).Items {
			orders = append(orders, decode(item))
		}
	}
	equal(pages.HasMorePages(), false)
	return orders
}

func (o order) key() map[string]types.AttributeValue {
	return must(attributevalue.MarshalMap(map[string]any{"buyer": o.Buyer, "placed": o.Placed}))
}

func decode(item map[string]types.AttributeValue) (o order) {
	equal(attributevalue.UnmarshalMap(item, &o), nil)
	return o
}

func errorOf[E error](err error) E {
	e, ok := errors.AsType[E](err)
	if !ok {
		log.Panicf("got %v, want %T", err, e)
	}
	return e
}

func must[T any](value T, err error) T {
	equal(err, nil)
	return value
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %+v, want %+v", got, want)
	}
}
