package logs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func object(t *testing.T, text string) *frame.Object {
	o := new(frame.Object)
	require.NoError(t, o.Parse([]byte(text)))
	return o
}

func TestLeaveRequest(t *testing.T) {
	text := string(LeaveRequest(Group{0xab}, 7))
	assert.Equal(t, `{"t":"leave_group",`+someGroup+`,"epoch":7}`, text)
	group, epoch, err := DecodeLeaveRequest(object(t, text))
	require.NoError(t, err)
	assert.Equal(t, Group{0xab}, group)
	assert.EqualValues(t, 7, epoch)

	_, _, err = DecodeLeaveRequest(object(t, strings.Replace(text, `"ab`, `"`, 1)))
	assert.ErrorContains(t, err, `"group"`)
	_, _, err = DecodeLeaveRequest(object(t, strings.Replace(text, `7`, `0`, 1)))
	assert.ErrorContains(t, err, `"epoch"`)
}

func TestHasLeftRequest(t *testing.T) {
	text := string(HasLeftRequest(Group{0xab}, [32]byte{0xcd}))
	assert.Equal(t, `{"t":"has_left",`+someGroup+`,"key":"cd`+strings.Repeat("0", 62)+`"}`, text)
	group, key, err := DecodeHasLeftRequest(object(t, text))
	require.NoError(t, err)
	assert.Equal(t, Group{0xab}, group)
	assert.Equal(t, [32]byte{0xcd}, key)

	_, _, err = DecodeHasLeftRequest(object(t, strings.Replace(text, `"ab`, `"`, 1)))
	assert.ErrorContains(t, err, `"group"`)
	_, _, err = DecodeHasLeftRequest(object(t, strings.Replace(text, `"cd`, `"`, 1)))
	assert.ErrorContains(t, err, `"key"`)
}

func TestDecodeHasLeft(t *testing.T) {
	for _, want := range []bool{false, true} {
		left, err := DecodeHasLeft(frame.AppendResponse(nil, 7, EncodeHasLeft(want)))
		require.NoError(t, err)
		assert.Equal(t, want, left)
	}
	for _, bad := range []string{``, `{"t":"has_left"}`, `{"t":"has_left","left":1}`, `{"t":"ok","left":true}`} {
		_, err := DecodeHasLeft([]byte(bad))
		assert.ErrorContains(t, err, `a boolean "left"`, bad)
	}
}

func FuzzLeaving(f *testing.F) {
	f.Add(LeaveRequest(Group{1}, 7))
	f.Add(HasLeftRequest(Group{1}, [32]byte{2}))
	f.Add(EncodeHasLeft(true))
	f.Fuzz(func(t *testing.T, b []byte) {
		left, err := DecodeHasLeft(b)
		require.False(t, left && err != nil)
		var request frame.Object
		err = request.Parse(b)
		if err != nil {
			return
		}
		group, epoch, err := DecodeLeaveRequest(&request)
		if err == nil {
			require.NotZero(t, group)
			require.NotZero(t, epoch)
		}
		group, _, err = DecodeHasLeftRequest(&request)
		if err == nil {
			require.NotZero(t, group)
		}
	})
}
