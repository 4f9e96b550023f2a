//! The series of kube-state-metrics, written from the watch cache while they are sent.
//!
//! The lines of a family stand together for each batch of objects, so a scrape holds one batch and not the whole page.

mod series;
mod table;

use crate::view::built_in;
use crate::{Cluster, Result, Stream};
use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use keelson_kinds::stored::Object;
use keelson_machinery::codec::Projection;
use keelson_machinery::status::ApiError;
use keelson_metrics::Samples;
use series::Series;
use std::sync::Arc;

const BATCH_OBJECTS: usize = 1000;
const BATCH_BYTES: usize = 8 << 20;

/// The objects of one kind that are still to be written.
struct Batches {
    section: &'static table::Section,
    objects: std::vec::IntoIter<Arc<Object>>,
    samples: Samples,
}

impl Batches {
    fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        let (kind, mut bytes) = (built_in(self.section.plural)?, 0);
        let fields = kind
            .type_id()
            .map(|id| Projection::parse(id, self.section.fields))
            .transpose()
            .map_err(ApiError::internal)?;
        let Some(fields) = fields.filter(|_| self.objects.len() > 0) else {
            return Ok(None);
        };
        for object in self
            .objects
            .by_ref()
            .filter(|object| !object.is_damaged)
            .take(BATCH_OBJECTS)
        {
            let tree = object.project(kind, &fields)?;
            self.section.write(&mut Series::new(&mut self.samples, kind, &tree));
            bytes += object.value.len();
            if bytes > BATCH_BYTES {
                break;
            }
        }
        Ok(Some((self.samples.take_text().into(), self)))
    }
}

pub fn page(cluster: Arc<dyn Cluster>) -> Stream {
    let section = move |at: usize| {
        let (cluster, section) = (cluster.clone(), &table::SECTIONS[at]);
        async move {
            let objects = cluster.objects(built_in(section.plural)?, "", "").await?.into_iter();
            let next = |batches: Batches| async {
                tokio::task::spawn_blocking(|| batches.next())
                    .await
                    .map_err(ApiError::internal)?
            };
            Result::<_>::Ok(stream::try_unfold(
                Batches {
                    section,
                    objects,
                    samples: Samples::default(),
                },
                next,
            ))
        }
    };
    stream::iter(0..table::SECTIONS.len())
        .then(section)
        .try_flatten()
        .boxed()
}
