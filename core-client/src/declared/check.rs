//! [`ColumnCheck`]: applies the declaration of a stream to the appends of one producer, and keeps it current.
//!
//! Records that fit a recent declaration pass at once. Any others are in doubt until the next lookup has finished.

use super::{FitOptions, Fitter, InputKind, Misfit, OnMisfit, Target, TargetLookup, lookup::MAX_AGE};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::{PayloadKind, RecordBatch, RecordView, Records},
    spelling::advice,
    warning::warn,
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst},
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A producer that only warns copies records until it has this many bytes or records, and checks them after its lookup.
const MAX_COPIED_BYTES: usize = 1 << 20;
const MAX_COPIED_RECORDS: usize = 50_000;

// The ages of a declaration. A timer advances them, so that appends do not read the clock.
const FRESH: u8 = 0;
/// The next append uses the declaration, and starts a lookup.
const DUE: u8 = 1;
const EXPIRED: u8 = 2;

/// The number of lookups that had begun before an append. Any later lookup decides about its records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Doubt(u64);

/// The records to append instead of the given ones, if any were converted.
pub(crate) type Converted = Option<Box<RecordBatch>>;

pub(crate) struct ColumnCheck {
    lookup: TargetLookup,
    options: FitOptions,
    age: Arc<AtomicU8>,
    is_declared: AtomicBool,
    has_warned: AtomicBool,
    /// A producer that refuses misfits warns of its first field without a column, which may be misspelt.
    reports_extra_field: AtomicBool,
    begun_lookups: AtomicU64,
    /// The number of the last finished lookup. It is locked during a lookup.
    finished_lookup: tokio::sync::Mutex<u64>,
    /// Whether the background lookup is running.
    is_refreshing: watch::Sender<bool>,
    known: Mutex<KnownColumns>,
    /// Appended records that may deserve the warning.
    copies: Mutex<RecordBatch>,
}

#[derive(Default)]
struct KnownColumns {
    target: Option<Arc<Target>>,
    /// A call takes it out, so that no records are examined under the lock.
    fitter: Option<Fitter>,
    _timer: Option<DropGuard>,
}

impl ColumnCheck {
    /// Returns `None` if the options need no check. For warnings alone, it makes no call.
    ///
    /// # Errors
    /// Those of the lookup.
    pub async fn open(lookup: TargetLookup, options: FitOptions) -> Result<Option<Arc<Self>>> {
        if options.on_misfit == OnMisfit::Ignore && !options.converts {
            return Ok(None);
        }
        let check = ColumnCheck {
            lookup,
            options,
            age: Arc::new(EXPIRED.into()),
            is_declared: false.into(),
            has_warned: false.into(),
            reports_extra_field: (options.on_misfit == OnMisfit::Refuse).into(),
            begun_lookups: 0.into(),
            finished_lookup: 0.into(),
            is_refreshing: watch::Sender::new(false),
            known: Mutex::default(),
            copies: Mutex::default(),
        };
        if options.needs_declaration() {
            check.store(check.lookup.find(options).await?);
        }
        Ok(Some(Arc::new(check)))
    }

    /// Examines the records of a call without waiting.
    ///
    /// # Errors
    /// The caller must [`decide`](Self::decide) or [`decide_now`](Self::decide_now).
    pub fn examine(self: &Arc<Self>, records: &(impl Records + ?Sized)) -> Result<Converted, Doubt> {
        if !self.options.needs_declaration() {
            self.observe(records);
            return Ok(None);
        }
        let fitted = self.is_current().then(|| self.fit(records, self.reports_misfits()).ok());
        fitted.flatten().ok_or_else(|| self.doubt())
    }

    /// Whether any records would pass unchanged now.
    pub fn is_undeclared(self: &Arc<Self>) -> bool {
        self.is_current() && !self.is_declared.load(SeqCst)
    }

    /// Waits for a lookup that began after the doubt. If it fails, the last known declaration stays.
    pub async fn refresh(&self, doubt: Doubt) {
        let mut finished = self.finished_lookup.lock().await;
        if *finished > doubt.0 {
            return;
        }
        let number = self.begun_lookups.fetch_add(1, SeqCst) + 1;
        let found = self.lookup.cluster.on_client_runtime(self.lookup.find_soon()).await;
        self.store(found.unwrap_or_else(|error| {
            tracing::debug!(stream = %self.lookup.stream, %error, "cannot look up the declared columns");
            self.known.lock().target.clone()
        }));
        *finished = number;
    }

    /// Applies `on_misfit` after a [`refresh`](Self::refresh).
    ///
    /// # Errors
    /// `InvalidArgument` if the call is refused.
    pub fn decide(&self, records: &(impl Records + ?Sized)) -> Result<Converted> {
        let (position, misfit) = match self.fit(records, self.reports_misfits()) {
            Ok(converted) => return Ok(converted),
            Err(first) => first,
        };
        if misfit.is_extra_field {
            if self.reports_extra_field.swap(false, SeqCst) {
                warn(&format!(
                    "a record for {:?} has a field that SQL does not show: {}",
                    self.lookup.stream, misfit.reason
                ));
            }
            return self.decide(records);
        }
        if self.options.refuses(&misfit) {
            let record =
                if records.count() == 1 { "the record".into() } else { format!("record {position}") };
            return Err(Error::new(ErrorKind::InvalidArgument, "append").with_message(format!(
                "{record} does not fit the declared columns: {}; nothing of this call was stored; {}",
                misfit.detailed(),
                advice("correct the record or alter the column[, or set {on_misfit} to ignore]"),
            )));
        }
        if !self.has_warned.swap(true, SeqCst) {
            warn(&format!(
                "a record does not fit the declared columns of {:?}, so SQL can miss its row: {}; this producer \
                 appends such records without a further warning{}",
                self.lookup.stream,
                misfit.reason,
                advice("[; set {on_misfit} to refuse to get an error instead]"),
            ));
        }
        Ok(self.fit(records, false).unwrap_or_default())
    }

    /// Decides by the last known declaration, for a call that cannot wait, and starts a lookup for later calls.
    ///
    /// # Errors
    /// As [`decide`](Self::decide).
    pub fn decide_now(self: &Arc<Self>, records: &(impl Records + ?Sized)) -> Result<Converted> {
        self.refresh_later();
        self.decide(records)
    }

    /// Notes that the stream has been deleted or recreated.
    pub fn expire(&self) {
        self.age.store(EXPIRED, SeqCst);
    }

    /// Waits until the records that were appended during a lookup have been checked.
    pub async fn wait_for_warning(&self) {
        if !self.options.needs_declaration() {
            // Cannot fail: `self` has the sender.
            let _ = self.is_refreshing.subscribe().wait_for(|is_refreshing| !is_refreshing).await;
        }
    }

    /// Copies records in doubt, so that their append does not wait for the lookup.
    fn observe(self: &Arc<Self>, records: &(impl Records + ?Sized)) {
        // A producer of opaque payloads makes no lookups.
        if !self.reports_misfits() || !records.views().next().is_some_and(is_object) {
            return;
        }
        let first = match self.is_current().then(|| self.fit(records, true)) {
            Some(Ok(_)) => return,
            Some(Err((position, _))) => position,
            None => 0,
        };
        let mut copies = self.copies.lock();
        for view in records.views().skip(first) {
            if copies.payload_bytes() >= MAX_COPIED_BYTES || copies.len() >= MAX_COPIED_RECORDS {
                break;
            }
            copies.push_view(RecordView { key: "", attributes: &[], ..view });
        }
        self.refresh_later();
    }

    fn reports_misfits(&self) -> bool {
        self.options.on_misfit != OnMisfit::Ignore && !self.has_warned.load(SeqCst)
    }

    fn doubt(&self) -> Doubt {
        Doubt(self.begun_lookups.load(SeqCst))
    }

    /// Whether the declaration may be used. Starts a lookup if one is due.
    fn is_current(self: &Arc<Self>) -> bool {
        let age = self.age.load(SeqCst);
        if age == DUE && self.age.compare_exchange(DUE, FRESH, SeqCst, SeqCst).is_ok() {
            self.refresh_later();
        }
        age != EXPIRED
    }

    fn refresh_later(self: &Arc<Self>) {
        if self.is_refreshing.send_replace(true) {
            return;
        }
        let check = self.clone();
        let doubt = self.doubt();
        drop(self.lookup.cluster.background().spawn(async move {
            check.refresh(doubt).await;
            while let Some(copies) = check.take_copies() {
                // Cannot fail: only a producer that warns has copies.
                let _ = check.decide(&copies);
            }
        }));
    }

    /// Ends the background lookup if no copies are left.
    fn take_copies(&self) -> Option<RecordBatch> {
        let mut copies = self.copies.lock();
        self.is_refreshing.send_replace(!copies.is_empty());
        (!copies.is_empty()).then(|| std::mem::take(&mut *copies))
    }

    fn store(&self, target: Option<Arc<Target>>) {
        let replaced = CancellationToken::new();
        let age = self.age.clone();
        let is_declared = target.is_some();
        *self.known.lock() =
            KnownColumns { target, fitter: None, _timer: Some(replaced.clone().drop_guard()) };
        self.is_declared.store(is_declared, SeqCst);
        age.store(FRESH, SeqCst);
        drop(self.lookup.cluster.background().spawn(replaced.run_until_cancelled_owned(async move {
            for older in [DUE, EXPIRED] {
                sleep(MAX_AGE).await;
                age.fetch_max(older, SeqCst);
            }
        })));
    }

    /// With `stops`, it fails with the first misfit and the position of its record.
    fn fit(&self, records: &(impl Records + ?Sized), stops: bool) -> Result<Converted, (usize, Misfit)> {
        let converts = self.options.converts;
        if !(self.is_declared.load(SeqCst) && (stops || converts)) {
            return Ok(None);
        }
        let (target, fitter) = {
            let mut known = self.known.lock();
            (known.target.clone(), known.fitter.take())
        };
        let Some(target) = target else { return Ok(None) };
        let mut fitter = fitter.unwrap_or_else(|| Fitter::new(target.clone(), InputKind::Objects, converts));
        let mut converted = converts.then(|| Box::new(RecordBatch::replacing(records)));
        for (position, view) in records.views().enumerate() {
            fitter.fit(view.kind, view.payload);
            if let Some(misfit) = fitter
                .misfits()
                .iter()
                .find(|misfit| stops && (!misfit.is_extra_field || self.reports_extra_field.load(SeqCst)))
            {
                return Err((position, misfit.clone()));
            }
            if let Some(batch) = &mut converted {
                let structured = |payload| RecordView { payload, kind: PayloadKind::HRecord, ..view };
                batch.push_view(fitter.converted().map_or(view, structured));
            }
        }
        let mut known = self.known.lock();
        if known.target.as_ref().is_some_and(|current| Arc::ptr_eq(current, &target)) {
            known.fitter = Some(fitter);
        }
        Ok(converted)
    }
}

impl std::fmt::Debug for ColumnCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColumnCheck").field("options", &self.options).finish_non_exhaustive()
    }
}

/// Whether a record is structured, or looks like a JSON object.
fn is_object(record: RecordView<'_>) -> bool {
    let fields = || record.payload.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start().first();
    record.kind == PayloadKind::HRecord || matches!(fields(), Some(b'"' | b'}'))
}
