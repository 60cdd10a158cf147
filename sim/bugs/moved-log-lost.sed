# A client does not look for its log on a member that has returned at another address.
# in node/src/client/locate
# with --cluster
s/true => holder\.addresses != last\.addresses(),/true => false,/
