// Uses the table orders through the document client of AWS's SDK v3, in a function or as a program.
const assert = require("node:assert/strict");
const { DynamoDBClient, ConditionalCheckFailedException } = require("@aws-sdk/client-dynamodb");
const { DynamoDBDocument, paginateQuery } = require("@aws-sdk/lib-dynamodb");

const db = DynamoDBDocument.from(new DynamoDBClient({}));
const TableName = "orders";

exports.handler = async ({ name }) => {
  await oneItem(`${name}-one`);
  await manyItems(name);
  await transactions(name);
  return "passed";
};

async function oneItem(buyer) {
  const Key = { buyer, placed: 0.5 };
  const Item = {
    ...Key, serial: 2n ** 100n, note: "", paid: false, coupon: null,
    scan: new Uint8Array([0, 255]), tags: new Set(["a", "é"]), lines: [{ sku: "seed", count: 2 }],
  };
  const create = { TableName, Item, ConditionExpression: "attribute_not_exists(buyer)" };
  await db.put(create);
  assert.deepEqual((await db.get({ TableName, Key })).Item, Item);
  await assert.rejects(db.put(create), ConditionalCheckFailedException);

  const { Attributes } = await db.update({
    TableName, Key, ReturnValues: "ALL_NEW",
    UpdateExpression: "SET #lines = list_append(#lines, :more), visits = if_not_exists(visits, :one) + :one DELETE tags :a",
    ExpressionAttributeNames: { "#lines": "lines" },
    ExpressionAttributeValues: { ":more": [{ sku: "soil" }], ":one": 1, ":a": new Set(["a"]) },
  });
  assert.deepEqual(Attributes, { ...Item, lines: [...Item.lines, { sku: "soil" }], visits: 2, tags: new Set(["é"]) });
  await db.delete({ TableName, Key });
  assert.equal((await db.get({ TableName, Key })).Item, undefined);
}

async function manyItems(buyer) {
  const items = Array.from({ length: 25 }, (_, placed) => ({ buyer, placed, phase: buyer, total: 10 }));
  const written = await db.batchWrite({ RequestItems: { orders: items.map((Item) => ({ PutRequest: { Item } })) } });
  assert.deepEqual(written.UnprocessedItems, {});

  const query = { TableName, IndexName: "byPhase", KeyConditionExpression: "phase = :p", ExpressionAttributeValues: { ":p": buyer } };
  const pages = [];
  for await (const page of paginateQuery({ client: db, pageSize: 10 }, query)) {
    pages.push(page.Items);
    assert.ok(pages.length <= 3);
  }
  assert.deepEqual(pages.flat(), items);
  const { Responses } = await db.batchGet({ RequestItems: { orders: { Keys: [{ buyer, placed: 3 }, { buyer, placed: 99 }] } } });
  assert.deepEqual(Responses.orders, [items[3]]);
}

async function transactions(buyer) {
  const add = (placed, amount) => ({
    Update: {
      TableName, Key: { buyer, placed }, UpdateExpression: "ADD #total :amount", ConditionExpression: "#total >= :least",
      ExpressionAttributeNames: { "#total": "total" }, ExpressionAttributeValues: { ":amount": amount, ":least": -amount },
    },
  });
  const TransactItems = [add(1, 7), add(2, -7)];
  await db.transactWrite({ TransactItems, ClientRequestToken: buyer });
  await db.transactWrite({ TransactItems, ClientRequestToken: buyer });
  await assert.rejects(db.transactWrite({ TransactItems }), (e) => {
    assert.deepEqual(e.CancellationReasons.map((r) => r.Code), ["None", "ConditionalCheckFailed"]);
    return e.name === "TransactionCanceledException";
  });
  const { Responses } = await db.transactGet({ TransactItems: [1, 99, 2].map((placed) => ({ Get: { TableName, Key: { buyer, placed } } })) });
  assert.deepEqual(Responses.map((r) => r.Item?.total), [17, undefined, 3]);
}

if (require.main === module) exports.handler({ name: "documents-outside" }).then(console.log);
