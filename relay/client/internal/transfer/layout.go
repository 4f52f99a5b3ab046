package transfer

import (
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// A layout divides a file into parts. All parts between the first and the last are full, so each
// has only one valid length, and the length of a partial file tells which parts it contains.
type layout struct {
	size  int64
	first int64 // length of part 0
}

// parts returns the number of parts.
func (l layout) parts() int64 {
	return 1 + (l.size-l.first+filepart.MaxPartSize-1)/filepart.MaxPartSize
}

// offset returns where a part begins, or the size of the file for an index beyond the last.
func (l layout) offset(index int64) int64 {
	if index == 0 {
		return 0
	}
	return min(l.first+(index-1)*filepart.MaxPartSize, l.size)
}

// length returns the length of a part, or zero for an index beyond the last.
func (l layout) length(index int64) int { return int(l.offset(index+1) - l.offset(index)) }

// whole returns the number of complete parts in the first n bytes, or zero if n exceeds the size.
func (l layout) whole(n int64) int64 {
	switch {
	case n < l.first || n > l.size:
		return 0
	case n == l.size:
		return l.parts()
	}
	return 1 + (n-l.first)/filepart.MaxPartSize
}

// fits reports whether a part's index, length and Last flag agree with the layout.
func (l layout) fits(p *filepart.Part) bool {
	i := int64(p.Index)
	return l.first <= l.size && i < l.parts() && len(p.Data) == l.length(i) && p.Last == (i == l.parts()-1)
}
