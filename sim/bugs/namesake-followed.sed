# A client that has lost its node goes on with any log of the same name.
# in node/src/client/locate
# with --cluster
s/holding\.log == Some(log) || Some(holding\.node) == last\.node()/holding.log.is_some() || Some(holding.node) == last.node()/
