# tidb-vector: its document client, and its SQLAlchemy type with an index.
install() { pip_install 'tidb-vector==0.0.*' 'sqlalchemy==2.*' pymysql; }

models='
import os
from sqlalchemy import Column, Integer, MetaData, Table, create_engine, select
from tidb_vector import DistanceMetric
from tidb_vector.integrations import TiDBVectorClient
from tidb_vector.sqlalchemy import VectorAdaptor, VectorType

url = os.environ["SQLALCHEMY_URL"]
engine = create_engine(url)
points = Table("points", MetaData(), Column("id", Integer, primary_key=True), Column("v", VectorType(2)))
client = TiDBVectorClient(url, table_name="documents", vector_dimension=3, distance_strategy="cosine")
'

work() {
    python - <<PY
$models
legs = [{"legs": 4}, {"legs": 0}, {"legs": 0}]
client.insert(["dog", "fish", "tree"], [[1, 2, 1], [1, 2, 4], [1, 0, 0]], metadatas=legs)
points.create(engine)
with engine.begin() as connection:
    connection.execute(points.insert(), [{"id": n, "v": [n // 100, n % 100]} for n in range(1, 5000)])
VectorAdaptor(engine).create_vector_index(points.c.v, DistanceMetric.L2, skip_existing=True)
PY
}

verify() {
    python - <<PY
$models
assert [hit.document for hit in client.query([1, 2, 3], k=2)] == ["fish", "dog"]
assert [hit.document for hit in client.query([1, 2, 3], filter={"legs": 0})] == ["fish", "tree"]
assert VectorAdaptor(engine).has_vector_index(points.c.v)
with engine.connect() as connection:
    nearest = connection.execute(select(points).order_by(points.c.v.l2_distance([12.1, 33.8])).limit(1)).one()
assert (nearest.id, nearest.v.tolist()) == (1234, [12, 34])
PY
}
