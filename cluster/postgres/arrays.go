package postgres

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// A byteaArrayCodec is pgx's codec for bytea[], except that it encodes a [][]byte with one allocation.
// pgx would grow its buffer element by element, and so copy a batch of messages several times.
type byteaArrayCodec struct{ pgtype.Codec }

func registerByteaArrayCodec(_ context.Context, conn *pgx.Conn) error {
	types := conn.TypeMap()
	standard, _ := types.TypeForOID(pgtype.ByteaArrayOID)
	types.RegisterType(&pgtype.Type{Name: standard.Name, OID: standard.OID, Codec: byteaArrayCodec{standard.Codec}})
	return nil
}

func (c byteaArrayCodec) PlanEncode(m *pgtype.Map, oid uint32, format int16, value any) pgtype.EncodePlan {
	if _, ok := value.([][]byte); ok && format == pgtype.BinaryFormatCode {
		return c
	}
	return c.Codec.PlanEncode(m, oid, format, value)
}

// Encode appends an array in PostgreSQL's binary format. A nil element is NULL.
func (byteaArrayCodec) Encode(value any, buf []byte) ([]byte, error) {
	elements := value.([][]byte)
	size := 20 + 4*len(elements)
	for _, e := range elements {
		size += len(e)
	}
	buf = slices.Grow(buf, size)
	const dimensions, mayHaveNulls, lowerBound = 1, 1, 1
	for _, field := range [...]int{dimensions, mayHaveNulls, pgtype.ByteaOID, len(elements), lowerBound} {
		buf = binary.BigEndian.AppendUint32(buf, uint32(field))
	}
	for _, e := range elements {
		length := len(e)
		if e == nil {
			length = -1
		}
		buf = append(binary.BigEndian.AppendUint32(buf, uint32(length)), e...)
	}
	return buf, nil
}
