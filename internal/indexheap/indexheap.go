// Package indexheap adapts a slice to package container/heap, for items that have to know their own index.
package indexheap

// An Item can be in one Heap at a time.
type Item[T any] interface {
	// Before reports whether the item belongs nearer to the top than other.
	Before(other T) bool

	// SetIndex is called whenever the item moves. The index is needed for heap.Fix and heap.Remove.
	SetIndex(i int)
}

// A Heap implements heap.Interface, and has its top at index 0. Change it only through package container/heap.
type Heap[T Item[T]] []T

func (h Heap[T]) Len() int           { return len(h) }
func (h Heap[T]) Less(i, j int) bool { return h[i].Before(h[j]) }

func (h Heap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].SetIndex(i)
	h[j].SetIndex(j)
}

func (h *Heap[T]) Push(x any) {
	item := x.(T)
	item.SetIndex(len(*h))
	*h = append(*h, item)
}

func (h *Heap[T]) Pop() any {
	last := len(*h) - 1
	item := (*h)[last]
	clear((*h)[last:])
	*h = (*h)[:last]
	return item
}
