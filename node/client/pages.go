package client

import (
	"cmp"
	"errors"
	"iter"
	"math"
	"strconv"
)

const (
	// All is a limit that selects every entry of a listing.
	All = math.MaxInt
	// defaultLimit applies if a query has none.
	defaultLimit = 100
	// maxPage is the most entries that a node returns at once.
	maxPage = 1000
)

var errPagesRepeat = errors.New("the listing is incomplete, because the node has answered with the same page again")

// Page is one response of a listing.
type Page interface {
	// Len returns its number of entries.
	Len() int
	// Cursor returns where the next page begins, or "" if this is the last. Even a short or empty page may have one.
	Cursor() string
}

// Pages yields the pages of a listing until they have limit entries, or the listing ends. It stops after an error.
// fetch gets the previous page's cursor, which is "" at first, and the most entries that it may return.
func Pages[P Page](limit int, fetch func(cursor string, size int) (P, error)) iter.Seq2[P, error] {
	return func(yield func(P, error) bool) {
		for cursor, left := "", max(limit, 1); ; {
			page, err := fetch(cursor, min(left, maxPage))
			if err == nil && cursor != "" && page.Cursor() == cursor {
				err = errPagesRepeat
			}
			if err != nil {
				yield(page, err)
				return
			}
			// The caller may change the page.
			cursor = page.Cursor()
			left -= page.Len()
			if !yield(page, nil) || cursor == "" || left <= 0 {
				return
			}
		}
	}
}

// gather joins [Pages] into one. join adds the earlier entries to a page, so the result has the last page's cursor.
func gather[P Page](limit int, fetch func(cursor string, size int) (P, error), join func(earlier, page P)) (all P, _ error) {
	first := true
	for page, err := range Pages(limit, fetch) {
		if err != nil {
			return page, err
		}
		if !first {
			join(all, page)
		}
		all = page
		first = false
	}
	return all, nil
}

// numberOr returns a cursor that is a number, or else the caller's own start, or "" for 0.
func numberOr(cursor string, start uint64) string {
	if start == 0 {
		return cursor
	}
	return cmp.Or(cursor, strconv.FormatUint(start, 10))
}
