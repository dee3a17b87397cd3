package dynamodb

import (
	"context"
	"math"
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
)

// Covey neither bills nor throttles by capacity. It reports what DynamoDB would charge, by the rules
// in that guide's "Read and write operations", because some clients depend on these members.
const (
	readUnitBytes, writeUnitBytes = 4 << 10, 1 << 10

	eventualCost, plainCost, transactionCost = 0.5, 1.0, 2.0
)

func readCost(consistent bool) float64 {
	if consistent {
		return plainCost
	}
	return eventualCost
}

// metered is the member that asks for the consumed capacity.
type metered struct{ ReturnConsumedCapacity string }

func (in metered) validate(v *violations) {
	v.enum("returnConsumedCapacity", in.ReturnConsumedCapacity, "INDEXES", "TOTAL", none)
}

// meter returns nil unless the request asks for it.
func (in metered) meter() *meter {
	if in.ReturnConsumedCapacity == "" || in.ReturnConsumedCapacity == none {
		return nil
	}
	return &meter{detailed: in.ReturnConsumedCapacity == "INDEXES"}
}

type meteredWrite struct {
	metered
	ReturnItemCollectionMetrics string
}

func (in meteredWrite) validate(v *violations) {
	in.metered.validate(v)
	v.enum("returnItemCollectionMetrics", in.ReturnItemCollectionMetrics, "SIZE", none)
}

type capacity struct{ CapacityUnits float64 }

type consumedCapacity struct {
	TableName              string
	CapacityUnits          float64
	Table                  *capacity           `json:",omitzero"`
	GlobalSecondaryIndexes map[string]capacity `json:",omitempty"`
	LocalSecondaryIndexes  map[string]capacity `json:",omitempty"`
}

// meter adds up the capacity of one request. A nil meter does nothing.
type meter struct {
	detailed bool
	tables   []*consumedCapacity
}

// read counts a read of a table, or of an index if that is not nil.
func (m *meter) read(t table, index *typed.Index, bytes int, cost float64) {
	m.add(t, index, units(bytes, readUnitBytes)*cost)
}

// write counts a write with the index entries that it has changed.
func (m *meter) write(t table, result typed.Result, cost float64) {
	if m == nil {
		return
	}
	m.add(t, nil, units(max(result.Old.Size(), result.New.Size()), writeUnitBytes)*cost)
	for _, index := range t.Indexes {
		before, after := t.Project(&index, result.Old), t.Project(&index, result.New)
		moved := before != nil && after != nil && !index.Key.Of(before).Equal(index.Key.Of(after))
		if moved {
			m.add(t, &index, units(before.Size(), writeUnitBytes)+units(after.Size(), writeUnitBytes))
		} else if !before.Equal(after) {
			m.add(t, &index, units(max(before.Size(), after.Size()), writeUnitBytes))
		}
	}
}

// units rounds up, and is at least 1.
func units(bytes, unit int) float64 { return float64(max((bytes+unit-1)/unit, 1)) }

func (m *meter) add(t table, index *typed.Index, units float64) {
	if m == nil {
		return
	}
	i := slices.IndexFunc(m.tables, func(c *consumedCapacity) bool { return c.TableName == t.name })
	if i < 0 {
		i = len(m.tables)
		m.tables = append(m.tables, m.newTable(t.name))
	}
	c := m.tables[i]
	c.CapacityUnits += units
	switch {
	case !m.detailed:
	case index == nil:
		c.Table.CapacityUnits += units
	case index.Local:
		c.LocalSecondaryIndexes[index.Name] = capacity{c.LocalSecondaryIndexes[index.Name].CapacityUnits + units}
	default:
		c.GlobalSecondaryIndexes[index.Name] = capacity{c.GlobalSecondaryIndexes[index.Name].CapacityUnits + units}
	}
}

func (m *meter) newTable(name string) *consumedCapacity {
	if !m.detailed {
		return &consumedCapacity{TableName: name}
	}
	return &consumedCapacity{TableName: name, Table: &capacity{}, GlobalSecondaryIndexes: map[string]capacity{}, LocalSecondaryIndexes: map[string]capacity{}}
}

func (m *meter) all() []*consumedCapacity {
	if m == nil {
		return nil
	}
	return m.tables
}

// single is for a request that has used exactly one table.
func (m *meter) single() *consumedCapacity {
	if m == nil {
		return nil
	}
	return m.tables[0]
}

// collectionMetrics describes the items that share a partition key.
type collectionMetrics struct {
	ItemCollectionKey   attribute.Item
	SizeEstimateRangeGB [2]float64
}

// collections describes the partitions of writes, by the name of the table at the same position, if the
// request asks for that. As in DynamoDB, only tables with a local index have such metrics. Covey does
// not measure a partition, so the range reaches up to the size of its table.
//
// Call it before the writes. A failure afterwards would hide that they were applied.
func (s service) collections(ctx context.Context, in meteredWrite, tables []table, writes []typed.Write) (map[string][]collectionMetrics, error) {
	if in.ReturnItemCollectionMetrics != "SIZE" {
		return nil, nil
	}
	all := map[string][]collectionMetrics{}
	most := map[string]float64{}
	for i, t := range tables {
		if !slices.ContainsFunc(t.Indexes, func(index typed.Index) bool { return index.Local }) {
			continue
		}
		if most[t.name] == 0 {
			status, err := s.tables.Status(ctx, t.Source)
			if err != nil {
				return nil, err
			}
			most[t.name] = math.Floor(float64(status.Bytes)/(1<<30)) + 1
		}
		key := t.Key[:1].Of(writes[i].Key)
		if !slices.ContainsFunc(all[t.name], func(m collectionMetrics) bool { return m.ItemCollectionKey.Equal(key) }) {
			all[t.name] = append(all[t.name], collectionMetrics{key, [2]float64{0, most[t.name]}})
		}
	}
	return all, nil
}
