package dynamodb

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

// The values of Select.
const (
	selectAll       = "ALL_ATTRIBUTES"
	selectProjected = "ALL_PROJECTED_ATTRIBUTES"
	selectSpecific  = "SPECIFIC_ATTRIBUTES"
	selectCount     = "COUNT"
)

// maxSegments is DynamoDB's limit for a parallel scan.
const maxSegments = 1_000_000

// paged holds the members that Query and Scan share.
type paged struct {
	TableName         string
	IndexName         *string
	Select            string
	Limit             *int64
	ConsistentRead    bool
	ExclusiveStartKey attribute.Item
	FilterExpression  *string
	projected
	ExpressionAttributeValues attribute.Item
	metered
}

func (in paged) validate(v *violations) {
	v.table("tableName", in.TableName)
	if in.IndexName != nil {
		v.name("indexName", *in.IndexName, 1)
	}
	v.enum("select", in.Select, selectSpecific, selectCount, selectAll, selectProjected)
	v.between("limit", in.Limit, 1, math.MaxInt32)
	in.metered.validate(v)
}

type queryInput struct {
	paged
	KeyConditionExpression *string
	ScanIndexForward       *bool
}

type scanInput struct {
	paged
	Segment, TotalSegments *int64
}

func (in scanInput) validate(v *violations) {
	in.paged.validate(v)
	v.between("segment", in.Segment, 0, maxSegments-1)
	v.between("totalSegments", in.TotalSegments, 1, maxSegments)
}

type pageOutput struct {
	Items               []attribute.Item `json:",omitzero"`
	Count, ScannedCount int
	LastEvaluatedKey    attribute.Item    `json:",omitzero"`
	ConsumedCapacity    *consumedCapacity `json:",omitzero"`
}

func (s service) query(ctx context.Context, r *aws.Request, in queryInput) (*pageOutput, error) {
	if in.KeyConditionExpression == nil {
		return nil, attribute.Errorf("Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.")
	}
	p, err := expression.NewParser(in.ExpressionAttributeNames, in.ExpressionAttributeValues)
	if err != nil {
		return nil, err
	}
	keys, err := p.KeyCondition(*in.KeyConditionExpression)
	if err != nil {
		return nil, err
	}
	return s.readPage(ctx, r, in.paged, p, typed.Query{Keys: keys, Reverse: in.ScanIndexForward != nil && !*in.ScanIndexForward})
}

func (s service) scan(ctx context.Context, r *aws.Request, in scanInput) (*pageOutput, error) {
	var q typed.Query
	switch {
	case in.Segment == nil && in.TotalSegments == nil:
	case in.TotalSegments == nil:
		return nil, attribute.Errorf("The TotalSegments parameter is required but was not present in the request when Segment parameter is present")
	case in.Segment == nil:
		return nil, attribute.Errorf("The Segment parameter is required but was not present in the request when parameter TotalSegments is present")
	case *in.Segment >= *in.TotalSegments:
		return nil, attribute.Errorf("The Segment parameter is zero-based and must be less than parameter TotalSegments: Segment: %d is not less than TotalSegments: %d",
			*in.Segment, *in.TotalSegments)
	default:
		q = typed.Query{Segment: int(*in.Segment), Segments: int(*in.TotalSegments)}
	}
	p, err := expression.NewParser(in.ExpressionAttributeNames, in.ExpressionAttributeValues)
	if err != nil {
		return nil, err
	}
	return s.readPage(ctx, r, in.paged, p, q)
}

// selection says which items of a page a response has, and which of their attributes.
type selection struct {
	filter     *expression.Condition
	projection *expression.Projection
	// mode is the value of Select, or its default.
	mode string
}

// maxFilterBytes bounds a page's items times the size of its filter's values. A filter that has
// large values therefore gets short pages, instead of keeping a processor for hours.
const maxFilterBytes = 256 << 20

// readPage completes a query or a scan.
func (s service) readPage(ctx context.Context, r *aws.Request, in paged, p *expression.Parser, q typed.Query) (*pageOutput, error) {
	sel, err := in.parseSelection(p)
	if err != nil {
		return nil, err
	}
	t, err := s.open(ctx, r, in.TableName)
	if err != nil {
		return nil, err
	}
	q.Index = *cmp.Or(in.IndexName, new(""))
	q.Limit = int(*cmp.Or(in.Limit, new(int64(0))))
	if most := maxFilterBytes / max(1, sel.filter.OperandBytes()); q.Limit == 0 || q.Limit > most {
		q.Limit = most
	}
	q.After = in.ExclusiveStartKey
	if err := t.may(permission.Scan, partitionOf(q)); err != nil {
		return nil, err
	}
	index := t.Index(q.Index)
	if err := sel.check(t, index, q, in.ConsistentRead); err != nil {
		return nil, err
	}
	// A local index fetches what it lacks from the table.
	needsMore := sel.filter != nil || sel.mode == selectAll || sel.mode == selectSpecific
	q.WholeItems = index != nil && index.Local && needsMore
	page, err := s.tables.Query(ctx, t.Table, q)
	if err != nil {
		return nil, err
	}

	m := in.meter()
	m.read(t, index, page.Bytes, readCost(in.ConsistentRead))
	out := &pageOutput{Items: []attribute.Item{}, ScannedCount: len(page.Items), LastEvaluatedKey: page.LastKey, ConsumedCapacity: m.single()}
	for _, item := range page.Items {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if !sel.filter.Matches(item) {
			continue
		}
		if q.WholeItems && sel.mode == selectProjected {
			item = t.Project(index, item)
		}
		out.Items = append(out.Items, sel.projection.Apply(item))
	}
	out.Count = len(out.Items)
	if sel.mode == selectCount {
		out.Items = nil
	}
	return out, nil
}

// partitionOf returns the values to which a query confines the table's key. A scan or an index reaches
// every partition, so it has none.
func partitionOf(q typed.Query) attribute.Item {
	if q.Index != "" {
		return nil
	}
	values := attribute.Item{}
	for _, test := range q.Keys {
		if test.Operator == expression.Equal {
			values[test.Attribute] = test.Values[0]
		}
	}
	return values
}

// parseSelection parses the last expressions of a request.
func (in paged) parseSelection(p *expression.Parser) (sel selection, err error) {
	if sel.filter, err = condition(p, "FilterExpression", in.FilterExpression); err != nil {
		return sel, err
	}
	if sel.projection, err = in.projection(p); err != nil {
		return sel, err
	}
	if err := p.Finish("FilterExpression"); err != nil {
		return sel, err
	}
	switch {
	case in.Select != "":
		sel.mode = in.Select
	case sel.projection != nil:
		sel.mode = selectSpecific
	case in.IndexName != nil:
		sel.mode = selectProjected
	default:
		sel.mode = selectAll
	}
	switch {
	case sel.mode == selectSpecific && sel.projection == nil:
		return sel, attribute.Errorf("Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES")
	case sel.mode != selectSpecific && sel.projection != nil:
		return sel, attribute.Errorf("Cannot specify the ProjectionExpression when choosing to get %s", sel.mode)
	case sel.mode == selectProjected && in.IndexName == nil:
		return sel, attribute.Errorf("ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName")
	}
	return sel, nil
}

// check refuses what DynamoDB would refuse for that table or index, although Covey could answer it.
func (sel selection) check(t table, index *typed.Index, q typed.Query, consistent bool) error {
	if q.Index != "" && index == nil {
		return attribute.Errorf("The table does not have the specified index: %s", q.Index)
	}
	key := t.Key
	if index != nil {
		key = index.Key
	}
	for _, name := range sel.filter.Attributes() {
		if q.Keys != nil && key.Has(name) {
			return attribute.Errorf("Filter Expression can only contain non-primary key attributes: Primary key attribute: %s", name)
		}
	}
	switch {
	case index == nil || index.Local:
		return nil
	case consistent:
		return attribute.Errorf("Consistent reads are not supported on global secondary indexes")
	case index.Include == nil:
		return nil
	case sel.mode == selectAll:
		return invalid("Select type ALL_ATTRIBUTES is not supported for global secondary index %s because its projection type is not ALL", index.Name)
	}
	if missing := unprojected(t, index, sel.projection.Attributes()); missing != "" {
		return invalid("Global secondary index %s does not project [%.500s]", index.Name, missing)
	}
	// DynamoDB checks only a query's filter. To that of a scan, such attributes are absent.
	if missing := unprojected(t, index, sel.filter.Attributes()); missing != "" && q.Keys != nil {
		return invalid("Secondary index %s does not project one or more filter attributes: [%.500s]", index.Name, missing)
	}
	return nil
}

// unprojected lists those of the names that an index with an Include lacks.
func unprojected(t table, index *typed.Index, names []string) string {
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return t.Key.Has(name) || index.Key.Has(name) || slices.Contains(index.Include, name)
	})
	return strings.Join(missing, ", ")
}
