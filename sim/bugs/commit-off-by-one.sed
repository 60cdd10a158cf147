# A commit moves its cursor one record too far.
# in store/src
/if info\.position == \*position/,/^    }/ s/= (position\.clone(), now)/= (Position { offset: to.offset.plus(1), ..to }.into(), now)/
