// Follows ElectroDB's documentation, with two entities in one table, in a function or as a program.
const assert = require("node:assert/strict");
const { DynamoDBClient } = require("@aws-sdk/client-dynamodb");
const { Entity, Service } = require("electrodb");

const options = { client: new DynamoDBClient({}), table: "tasks" };
const index = "gsi1pk-gsi1sk-index";

const Employee = new Entity({
  model: { entity: "employee", version: "1", service: "work" },
  attributes: { employee: { type: "string" }, office: { type: "string" }, open: { type: "number", default: 0 } },
  indexes: {
    byName: { pk: { field: "pk", composite: ["employee"] }, sk: { field: "sk", composite: [] } },
    assigned: { index, collection: "assignments", pk: { field: "gsi1pk", composite: ["employee"] }, sk: { field: "gsi1sk", composite: [] } },
  },
}, options);

const Task = new Entity({
  model: { entity: "task", version: "1", service: "work" },
  attributes: {
    project: { type: "string" }, task: { type: "string" }, employee: { type: "string" }, points: { type: "number" },
    tags: { type: "set", items: "string" }, comments: { type: "list", items: { type: "string" }, default: [] },
  },
  indexes: {
    byProject: { pk: { field: "pk", composite: ["project"] }, sk: { field: "sk", composite: ["task"] } },
    assigned: { index, collection: "assignments", pk: { field: "gsi1pk", composite: ["employee"] }, sk: { field: "gsi1sk", composite: ["task"] } },
  },
}, options);

const work = new Service({ Employee, Task });
const names = ({ data }) => data.map((t) => t.task);

exports.handler = async ({ name: project }) => {
  const [ann, bob] = [`${project}-ann`, `${project}-bob`];
  await Employee.create({ employee: ann, office: "Oslo" }).go();
  await assert.rejects(Employee.create({ employee: ann }).go(), /conditional request failed/);
  await assert.rejects(Employee.patch({ employee: bob }).set({ office: "Rome" }).go(), /conditional request failed/);
  await Employee.upsert({ employee: bob, office: "Rome" }).go();

  const tasks = Array.from({ length: 30 }, (_, n) => ({ project, task: `t${n + 10}`, employee: ann, points: n }));
  assert.deepEqual((await Task.put(tasks).go()).unprocessed, []);
  const first = await Task.query.byProject({ project }).go({ limit: 2, order: "desc" });
  const second = await Task.query.byProject({ project }).go({ limit: 2, order: "desc", cursor: first.cursor });
  assert.deepEqual([names(first), names(second)], [["t39", "t38"], ["t37", "t36"]]);
  const some = Task.query.byProject({ project }).between({ task: "t12" }, { task: "t20" }).where(({ points }, { gt }) => gt(points, 8));
  assert.deepEqual(names(await some.go({ pages: 10, limit: 4 })), ["t19", "t20"]);

  const key = { project, task: "t11" };
  const moved = await Task.patch(key).set({ employee: bob }).add({ points: 2, tags: ["late"] }).append({ comments: ["yours"] }).go({ response: "all_new" });
  assert.deepEqual(moved.data, { ...key, employee: bob, points: 3, tags: ["late"], comments: ["yours"] });
  const { data } = await work.collections.assignments({ employee: bob }).go();
  assert.deepEqual(data, { Employee: [{ employee: bob, office: "Rome", open: 0 }], Task: [moved.data] });

  const assign = () => work.transaction.write(({ Employee, Task }) => [
    Employee.patch({ employee: bob }).add({ open: 1 }).commit(),
    Task.create({ project, task: "extra", employee: bob }).commit({ response: "all_old" }),
  ]).go();
  assert.equal((await assign()).canceled, false);
  const again = await assign();
  assert.deepEqual(again.data.map((d) => [d.code, d.item?.task]), [["None", undefined], ["ConditionalCheckFailed", "extra"]]);
  assert.equal((await Employee.get({ employee: bob }).go()).data.open, 1);

  await Task.remove(key).go();
  assert.deepEqual(names(await Task.get([key, { project, task: "t12" }]).go()), ["t12"]);
  assert.deepEqual(names(await Task.query.assigned({ employee: bob }).go()), ["extra"]);
  return "passed";
};

if (require.main === module) exports.handler({ name: "electrodb-outside" }).then(console.log);
