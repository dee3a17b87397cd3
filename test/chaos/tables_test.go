package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/aws/dynamodb/dynamodbtest"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	typedAccounts, openingBalance = 8, 100
	// oldOrders exist before any index does, so that a backfill takes several steps.
	oldOrders = 3000
	// indexLife is how often the orders get a new index.
	indexLife = 5 * time.Second
)

// typedTables is a load on DynamoDB's API through every node: a counter, transfers between accounts, and
// orders that change and expire while indexes come and go.
type typedTables struct {
	c     *cluster
	admin *client.Client
	nodes []dynamodbtest.Client

	increments, unknownIncrements atomic.Int64
	transfers, snapshots          atomic.Int64
	indexes                       int // how many have been defined
}

func (c *cluster) typedTables(cl *client.Client) *typedTables {
	ctx := c.t.Context()
	key, err := cl.CreateToken(ctx, wire.TokenRequest{Kind: wire.KindAWSKey, Scopes: []string{"read", "invoke"}})
	c.check(err)
	l := &typedTables{c: c, admin: cl}
	for _, m := range c.nodes {
		l.nodes = append(l.nodes, dynamodbtest.Client{URL: "http://" + m.api(), ID: key.ID, Secret: key.Secret, HTTP: c.plain})
	}
	_, err = cl.PutSource(ctx, "default", "table", "accounts", wire.SourceSpec{Key: []string{"id:number"}}, 0)
	c.check(errors.Join(err, l.defineOrders(ctx, "{}")))
	l.fill("accounts", typedAccounts, func(id int) string {
		return fmt.Sprintf(`{"id": {"N": "%d"}, "balance": {"N": "%d"}}`, id, openingBalance)
	})
	l.fill("typed-orders", oldOrders, order)
	return l
}

// fill writes count items, 25 at a time. It repeats a write as AWS's SDKs do, because a busy machine has elections even without faults.
func (l *typedTables) fill(table string, count int, item func(id int) string) {
	inParallel((count+24)/25, func(batch int) bool {
		var puts []string
		for id := batch * 25; id < min(batch*25+25, count); id++ {
			puts = append(puts, `{"PutRequest": {"Item": `+item(id)+`}}`)
		}
		l.c.persist("fill table "+table, func(ctx context.Context) error {
			_, err := l.nodes[0].Call(ctx, "BatchWriteItem", `{"RequestItems": {%q: [%s]}}`, table, strings.Join(puts, ","))
			return err
		})
		return !l.c.t.Failed()
	})
}

// order returns an order with a phase, or none. One in four expires soon.
func order(id int) string {
	text := fmt.Sprintf(`{"id": {"N": "%d"}, "rank": {"N": "%d"}`, id, rand.IntN(1000))
	if phase := rand.IntN(4); phase > 0 {
		text += fmt.Sprintf(`, "phase": {"S": "%d"}`, phase)
	}
	if rand.IntN(4) == 0 {
		text += fmt.Sprintf(`, "until": {"N": "%d"}`, time.Now().Unix()+rand.Int64N(10))
	}
	return text + "}"
}

func (l *typedTables) defineOrders(ctx context.Context, indexes string) error {
	_, err := l.admin.PutSource(ctx, "default", "table", "typed-orders", wire.SourceSpec{Key: []string{"id:number"}, Indexes: []byte(indexes), Expires: "until"}, 0)
	return err
}

// addIndex keeps the index "lasting", and replaces the other one.
func (l *typedTables) addIndex(ctx context.Context) error {
	l.indexes++
	return l.defineOrders(ctx, fmt.Sprintf(`{"lasting": {"key": ["phase", "rank:number"]}, "index-%d": {"key": ["phase"]}}`, l.indexes))
}

// run works until stop is done.
func (l *typedTables) run(stop context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	for _, db := range l.nodes {
		for _, work := range []func(context.Context, dynamodbtest.Client){l.increment, l.transfer, l.changeOrder} {
			workers.Go(func() {
				for stop.Err() == nil {
					work(l.c.t.Context(), db)
					wait(stop, rand.N(400*time.Millisecond))
				}
			})
		}
	}
	for stop.Err() == nil {
		_ = l.addIndex(stop) // the cluster may be down
		wait(stop, indexLife)
	}
}

const counterKey = `{"id": {"N": "-1"}}`

func (l *typedTables) increment(ctx context.Context, db dynamodbtest.Client) {
	_, err := db.Call(ctx, "UpdateItem", `{"TableName": "accounts", "Key": %s, "UpdateExpression": "ADD hits :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}`, counterKey)
	// Any response but InternalServerError promises that nothing has changed.
	if e, refused := errors.AsType[*dynamodbtest.Error](err); err == nil {
		l.increments.Add(1)
	} else if !refused || e.Type() == "InternalServerError" {
		l.unknownIncrements.Add(1)
	}
}

// transfer moves money if the payer has enough, and then checks a snapshot.
func (l *typedTables) transfer(ctx context.Context, db dynamodbtest.Client) {
	pair, amount := rand.Perm(typedAccounts), fmt.Sprintf(`{":amount": {"N": "%d.1"}}`, rand.IntN(60))
	_, err := db.Call(ctx, "TransactWriteItems", `{"TransactItems": [
		{"Update": {"TableName": "accounts", "Key": {"id": {"N": "%d"}}, "UpdateExpression": "SET balance = balance - :amount",
			"ConditionExpression": "balance >= :amount", "ExpressionAttributeValues": %[3]s}},
		{"Update": {"TableName": "accounts", "Key": {"id": {"N": "%[2]d"}}, "UpdateExpression": "ADD balance :amount", "ExpressionAttributeValues": %[3]s}}]}`,
		pair[0], pair[1], amount)
	if err == nil {
		l.transfers.Add(1)
	}
	_ = l.checkBalances(ctx, db) // the cluster may be down
}

// checkBalances fails the test if money was lost or made. It returns an error if it cannot tell.
func (l *typedTables) checkBalances(ctx context.Context, db dynamodbtest.Client) error {
	var gets []string
	for id := range typedAccounts {
		gets = append(gets, fmt.Sprintf(`{"Get": {"TableName": "accounts", "Key": {"id": {"N": "%d"}}}}`, id))
	}
	got, err := db.Call(ctx, "TransactGetItems", `{"TransactItems": [%s]}`, strings.Join(gets, ","))
	if err != nil {
		return err
	}
	balances, tenths, overdrawn := got.Get("Responses.#.Item.balance.N"), 0, false
	for _, balance := range balances.Array() {
		tenths += int(balance.Float()*10 + 0.5)
		overdrawn = overdrawn || balance.Float() < 0
	}
	if tenths != 10*typedAccounts*openingBalance || overdrawn {
		l.c.t.Errorf("%s: the balances are %s", time.Now().Format(clock), balances.Raw)
	}
	l.snapshots.Add(1)
	return nil
}

func (l *typedTables) changeOrder(ctx context.Context, db dynamodbtest.Client) {
	ids := rand.Perm(oldOrders)
	_, _ = db.Call(ctx, "BatchWriteItem", `{"RequestItems": {"typed-orders": [
		{"PutRequest": {"Item": %s}}, {"PutRequest": {"Item": %s}}, {"DeleteRequest": {"Key": {"id": {"N": "%d"}}}}]}}`,
		order(ids[0]), order(ids[1]), ids[2]) // either outcome must leave the indexes right
}

// audit checks the tables once the cluster has recovered.
func (l *typedTables) audit() {
	t, db := l.c.t, l.nodes[0]
	testenv.Within(t, waitTimeout, "read the balances", func() error { return l.checkBalances(t.Context(), db) })
	var counter gjson.Result
	testenv.Within(t, waitTimeout, "read the counter", func() (err error) {
		counter, err = db.Call(t.Context(), "GetItem", `{"TableName": "accounts", "Key": %s}`, counterKey)
		return err
	})
	hits, least := counter.Get("Item.hits.N").Int(), l.increments.Load()
	if hits < least || hits > least+l.unknownIncrements.Load() {
		t.Errorf("the counter is %d after %d increments, and %d with an unknown outcome", hits, least, l.unknownIncrements.Load())
	}

	testenv.Within(t, waitTimeout, "define the last index", func() error { return l.addIndex(t.Context()) })
	var orders map[string]bool
	testenv.Within(t, waitTimeout, "wait for the orders to expire", func() (err error) {
		orders, err = l.scan(`"FilterExpression": "attribute_exists(phase) OR attribute_exists(#u)", "ExpressionAttributeNames": {"#u": "until"}`)
		for text := range orders {
			if strings.Contains(text, "until") {
				return fmt.Errorf("%s is left", text)
			}
		}
		return err
	})
	for _, index := range []string{"lasting", fmt.Sprint("index-", l.indexes)} {
		var indexed map[string]bool
		testenv.Within(t, waitTimeout, "scan "+index, func() (err error) {
			indexed, err = l.scan(`"IndexName": "` + index + `"`)
			return err
		})
		if !maps.Equal(indexed, orders) {
			t.Errorf("index %s has %d orders, which differ from the %d of a scan", index, len(indexed), len(orders))
		}
	}
	t.Logf("typed tables: the counter is %d after %d increments and %d unknown; %d transfers, %d snapshots; %d indexes, %d orders",
		hits, least, l.unknownIncrements.Load(), l.transfers.Load(), l.snapshots.Load(), l.indexes, len(orders))
}

// scan returns the orders as JSON, and fails the test if it finds one twice.
func (l *typedTables) scan(members string) (map[string]bool, error) {
	found := map[string]bool{}
	err := l.nodes[0].Pages(l.c.t.Context(), "Scan", `"TableName": "typed-orders", `+members, func(item gjson.Result) {
		if found[item.Raw] {
			l.c.t.Errorf("a scan with %s has %s twice", members, item.Raw)
		}
		found[item.Raw] = true
	})
	return found, err
}
